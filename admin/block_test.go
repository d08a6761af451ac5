package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/rangeset"
	"github.com/rlserver/rlserver/policy"
)

// postBlock sends JSON to the route for blocks. It returns the fields of the response and its messages.
func postBlock(t *testing.T, s *Server, query, body string) (fields map[string]any, messages string) {
	t.Helper()
	w := call(s, "POST /v1/block?"+query+" | Content-Type: application/json", body)
	if err := json.Unmarshal(w.Body.Bytes(), &fields); err != nil || w.Code != http.StatusOK {
		t.Fatalf("%s %s: %d %s", query, body, w.Code, w.Body)
	}
	return fields, fmt.Sprint(fields["messages"])
}

// expectEnds checks that there are policies, and that all end after left. 0 means never.
func expectEnds(t *testing.T, c *fakeCluster, now int64, left time.Duration) {
	t.Helper()
	var want int64
	if left > 0 {
		want = now + int64(left)
	}
	if c.View().Len() == 0 {
		t.Error("there is no block")
	}
	for rule := range c.View().From("") {
		if rule.Expires != want {
			t.Errorf("%s ends at %d, want %d", rule.Name, rule.Expires, want)
		}
	}
}

func TestLongerBlockStays(t *testing.T) {
	for query, addresses := range map[string]string{
		"client=mallory": "", "client=192.0.2.7": "", "client=2001:db8::7": "", "range=203.0.113.0/24": "",
		"list=drop": `, "addresses": ["192.0.2.7"]`,
	} {
		t.Run(query, func(t *testing.T) {
			c, cfg := newFakeCluster(newFakeNode())
			s := New(cfg)
			for _, step := range []struct {
				length, option string
				left           time.Duration
				kept           bool
			}{
				{length: "1h", left: time.Hour},
				{length: "1h", left: time.Hour},
				{length: "2s", left: time.Hour, kept: true},
				{length: "2h", left: 2 * time.Hour},
				{length: ""},
				{length: "365d", option: "&shorten=false", kept: true},
				{length: "2s", option: "&shorten=true", left: 2 * time.Second},
			} {
				fields, messages := postBlock(t, s, query+step.option, fmt.Sprintf(`{"for": %q%s}`, step.length, addresses))
				expectEnds(t, c, cfg.Ops.Now(), step.left)
				if (fields["kept"] == true) != step.kept || strings.Contains(messages, "longer") != step.kept {
					t.Errorf("%+v: kept is %v, with %s", step, fields["kept"], messages)
				}
			}
		})
	}
}

func TestLongerBlockStaysOnThePage(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	postBlock(t, s, "client=192.0.2.7", `{}`)
	w := browse(s, "", "/v1/block?client=192.0.2.7", "for=2s")
	expectPage(t, browse(s, "", w.Header().Get("Location"), ""), http.StatusOK,
		"A longer block stays", "It lasts until it is unblocked", `name="shorten"`)
	expectEnds(t, c, cfg.Ops.Now(), 0)
	w = browse(s, "", "/v1/block?client=192.0.2.7", "for=2s&shorten=on")
	expectPage(t, browse(s, "", w.Header().Get("Location"), ""), http.StatusOK, "The block was stored", "It ends at")
	expectEnds(t, c, cfg.Ops.Now(), 2*time.Second)
}

// The end of a new block is not when the subject passes again, if another block outlasts it.
func TestBlockNamesLongerBlocks(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	c.addPolicy(t, policy.Policy{Name: "ban", Block: true, Client: "192.0.2.0/24"})
	c.addPolicy(t, policy.Policy{Name: "brief", Block: true, Client: "192.0.2.7", Expires: cfg.Ops.Now() + 1e9})
	_, messages := postBlock(t, New(cfg), "client=192.0.2.7&shorten=true", `{"for": "1m"}`)
	if !strings.Contains(messages, "The policy ban blocks it for longer") || strings.Contains(messages, "brief") {
		t.Errorf("got %s", messages)
	}
}

func TestReplacedListCountsItsEntries(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	for _, step := range []struct{ body, counts, message string }{
		{
			`{"addresses": ["192.0.2.1", "192.0.2.2", "2001:db8::1"]}`,
			`{"replaced": false, "entries": 3, "added": 3, "removed": 0}`, "The list part is new.",
		},
		{
			`{"addresses": ["::ffff:192.0.2.1", "192.0.2.1/32", "192.0.2.2", "2001:db8::2"]}`,
			`{"replaced": true, "entries": 3, "added": 0, "removed": 0}`, "0 added, 0 removed, 3 unchanged",
		},
		{
			`{"addresses": ["192.0.2.1", "198.51.100.0/24"], "for": "2s"}`,
			`{"replaced": true, "entries": 2, "added": 1, "removed": 2}`, "1 added, 2 removed, 1 unchanged",
		},
	} {
		var want any
		if err := json.Unmarshal([]byte(step.counts), &want); err != nil {
			t.Fatal(err)
		}
		fields, messages := postBlock(t, s, "list=part", step.body)
		if !reflect.DeepEqual(fields["list"], want) || !strings.Contains(messages, step.message) {
			t.Errorf("%s: got %v and %s", step.body, fields["list"], messages)
		}
	}
	if got := c.View().Get("blocklist:part").ClientValues(); len(got) != 2 {
		t.Errorf("the list that keeps its longer time has %q, want the new entries", got)
	}
}

func TestCutOffListIsRefused(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	for _, cut := range []string{"203.0.113.0/2", "203.0.113.0/0", "2001:db8::/4", "2001:db8::1/12"} {
		w := call(s, "POST /v1/block?list=drop | Content-Type: application/json", `{"addresses": ["192.0.2.7", "`+cut+`"]}`)
		expectPage(t, w, http.StatusBadRequest, "item 2 of the list: "+cut, "allow_wide=true")
	}
	if c.View().Len() > 0 {
		t.Error("a refused list was stored")
	}
	postBlock(t, s, "list=firehol", `{"addresses": ["224.0.0.0/3", "11.1.2.3/8", "2001:db8::/16"]}`)
	postBlock(t, s, "list=drop&allow_wide=true", `{"addresses": ["203.0.113.0/2"]}`)
	if got := c.View().Get("blocklist:drop").Client; got != "192.0.0.0/2" {
		t.Errorf("the list has %q", got)
	}
}

func TestBodiesOfLists(t *testing.T) {
	c, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	wide := rangeset.Parse([]string{"0.0.0.0/1"}, address.ParseRange).Text()
	for body, want := range map[string]string{
		`{"addresses": ["` + wide + `"]}`:               "0.0.0.0/1 is a large part",
		`{"addresses": ["` + wide[:len(wide)-1] + `"]}`: "damaged or cut off",
		`{"addresses": null, "for": null}`:              "1 to 1000000 addresses",
		`{"addresses": [7]}`:                            "item 1 of the list",
		`{"addresses": "192.0.2.7"}`:                    "the body must be",
		`{"addresses": ["192.0.2.7"`:                    "the body must be",
		`{"addresses": ["192.0.2.7"], "for": 5}`:        "the body must be",
	} {
		expectPage(t, call(s, "POST /v1/exempt?list=a | Content-Type: application/json", body), http.StatusBadRequest, want)
	}
	if c.View().Len() > 0 {
		t.Error("a refused list was stored")
	}
}
