package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
)

func TestListsShowNoOtherClients(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	c.addPolicy(t, policy.Policy{Name: "mixed", Block: true, Clients: []string{"team:a", "secret"}})
	c.addPolicy(t, policy.Policy{Name: "ours", Block: true, Clients: []string{"team:b", "team:c"}})
	c.explained = []ops.Explained{{Rule: c.View().Get("mixed")}}
	s := New(cfg)
	expectPage(t, browse(s, "", "/?client=team:a", ""), http.StatusOK, "secret")
	blocks := browse(s, "reader", "/policies", "")
	expectPage(t, blocks, http.StatusOK, "team:b or team:c")
	w := browse(s, "reader", "/?client=team:a", "")
	expectPage(t, w, http.StatusOK, "block; for this and other clients")
	if strings.Contains(w.Body.String()+blocks.Body.String(), "secret") {
		t.Error("the page shows a client that the user may not see")
	}
}
