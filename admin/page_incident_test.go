package admin

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
)

// find returns the first group of a regular expression in a page.
func find(t *testing.T, page, expression string) string {
	t.Helper()
	match := regexp.MustCompile(expression).FindStringSubmatch(page)
	if match == nil {
		t.Fatalf("the page lacks %s:\n%s", expression, page)
	}
	return html.UnescapeString(match[1])
}

func TestBlockReadsAnAddressAsInAList(t *testing.T) {
	for typed, want := range map[string]string{
		"203.0.113.7 ":           "203.0.113.7",
		"\t203.0.113.7\u200b\n":  "203.0.113.7",
		`"203.0.113.7",`:         "203.0.113.7",
		"203.0.113.7:51234":      "203.0.113.7",
		"[::ffff:203.0.113.7]:1": "203.0.113.7",
		"[2001:db8::1]":          "2001:db8::/64",
		" [2001:db8::1]:443":     "2001:db8::/64",
		"fe80::1%eth0":           "fe80::/64",
		"'203.0.113.0/24', ":     "203.0.113.0/24",
		"203.0.113.7:alice":      "203.0.113.7:alice",
		"203.0.113.7:123456":     "203.0.113.7:123456",
	} {
		c, cfg := newFakeCluster(newFakeNode())
		s := New(cfg)
		search := adminapi.Subject{Client: typed}.URL("/")
		browse(s, "", find(t, browse(s, "", search, "").Body.String(), `action="(/v1/block[^"]*)"`), "for=1h")
		if c.View().Get("block:"+want) == nil {
			t.Errorf("%q has not blocked %s", typed, want)
			continue
		}
		browse(s, "", find(t, browse(s, "", search, "").Body.String(), `action="(/v1/unblock[^"]*)"`), "-")
		if c.View().Len() > 0 {
			t.Errorf("%q has not unblocked %s", typed, want)
		}
	}
}

// A client that is named like an address with a port can be blocked and released.
func TestClientWithAPortKeepsItsName(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	c.addPolicy(t, policy.Policy{Name: "api"})
	s := New(cfg)
	for _, query := range []string{"attrs=address%3D192.0.2.7:80", "policy=api&bucket=192.0.2.7:80"} {
		if postBlock(t, s, "client=192.0.2.7:80&"+query, "{}"); c.View().Get("block:192.0.2.7:80") == nil {
			t.Errorf("%s has not blocked the client", query)
		}
		if browse(s, "", "/v1/unblock?client=192.0.2.7:80", "-"); c.View().Len() != 1 {
			t.Errorf("%s: the block has stayed", query)
		}
	}
}

func TestWideBlockIsRefused(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	const asJSON = " | Content-Type: application/json"
	for text, why := range map[string]string{
		"203.0.113.0/2":  "203.0.113.0/2 looks cut off, and would block all of 192.0.0.0/2",
		"2001:db8::/4 ":  "2001:db8::/4 looks cut off",
		"192.0.0.0/2":    "192.0.0.0/2 is a large part of all addresses",
		"::ffff:0:0/96":  "0.0.0.0/0 would block every address",
		"203.0.113.77/0": "0.0.0.0/0 would block every address",
	} {
		text = url.QueryEscape(text)
		w := browse(s, "", "/?client="+text, "")
		if expectPage(t, w, http.StatusOK, why); strings.Contains(w.Body.String(), `id="block"`) {
			t.Errorf("the page offers to block %s", text)
		}
		expectPage(t, browse(s, "", "/v1/block?range="+text, "for=1h"), http.StatusBadRequest, why)
		expectPage(t, call(s, "POST /v1/block?range="+text+asJSON, "{}"), http.StatusBadRequest, why)
	}
	expectPage(t, call(s, "POST /v1/block?range=::/0&allow_wide=true"+asJSON, "{}"), http.StatusBadRequest)
	expectPage(t, call(s, "POST /v1/block?list=all"+asJSON, `{"addresses": ["0.0.0.0/0"]}`), http.StatusBadRequest)
	if c.View().Len() > 0 {
		t.Error("a refused block was stored")
	}
	if _, messages := postBlock(t, s, "range=203.0.113.0/2&allow_wide=true", "{}"); strings.Contains(messages, "cut off") {
		t.Errorf("an allowed block says %s", messages)
	}
	if browse(s, "", "/v1/unblock?range=203.0.113.0/2", "-"); c.View().Len() > 0 {
		t.Error("the block has stayed")
	}
}

func TestResultEndsWithTheBlock(t *testing.T) {
	_, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	result := browse(s, "", "/v1/block?client=a", "for=1h").Header().Get("Location")
	live := find(t, browse(s, "", result, "").Body.String(), `data-source="([^"]*)"`)
	for _, want := range []bool{true, false} {
		for _, path := range []string{result, live} {
			if got := strings.Contains(browse(s, "", path, "").Body.String(), "The block was stored"); got != want {
				t.Errorf("%s says that the block was stored: %t, want %t", path, got, want)
			}
		}
		browse(s, "", "/v1/unblock?client=a", "-")
	}
}

func TestEveryViewHasTheFindings(t *testing.T) {
	_, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	want := find(t, browse(s, "", "/", "").Body.String(), `(?s)(<ul id="findings".*?</ul>)`)
	for _, path := range []string{"/policies", "/clients", "/history", "/nodes", "/?client=a", "/live?view=nodes"} {
		expectPage(t, browse(s, "", path, ""), http.StatusOK, want)
	}
}

func TestLoginNamesTheUser(t *testing.T) {
	_, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	expectPage(t, browse(s, "stranger", "/", ""), http.StatusUnauthorized, "the user admin")
	expectPage(t, browse(s, "reader", "/login", ""), http.StatusUnauthorized, "the user admin")
	expectPage(t, browse(s, "reader", "/?client=team:a", ""), http.StatusOK, "Log in as the user admin")
}
