package admin

import (
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// strangeKeys returns keys that could break a web page: HTML, control characters, invalid UTF-8 and
// very long text.
func strangeKeys() []activity.Top {
	return []activity.Top{
		{Bucket: "user:42", Count: 900},
		{Bucket: strings.Repeat("\xff", 512), Count: 800},
		{Bucket: "<script>document.title='owned'</script><img src=x onerror=\"document.title='owned'\">", Count: 700},
		{Bucket: "line\nbreak\r\ttab \"quotes\" 'too' `and` \x00NUL\x01", Count: 600},
		{Bucket: "{tag}:a|b:c", Count: 500},
		{Bucket: "\u202egpj.exe ключ \u200b", Count: 400},
		{Bucket: `back\slash \n`, Count: 300},
		{Bucket: strings.Repeat("long-", 100), Count: 200},
		{Bucket: "{{.Node}}${alert(1)}</bdi></table>", Count: 100},
		{Bucket: "-->]]></style>&lt;", Count: 1},
	}
}

func newRequest(path, host string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, path, http.NoBody)
	r.Host = host
	return r
}

func render(t *testing.T, s *Server, path string) string {
	t.Helper()
	w := serveRequest(s, newRequest(path, "localhost"), "127.0.0.1:5000", "127.0.0.1:8379")
	if w.Code != http.StatusOK || w.Header().Get("Content-Type") != "text/html; charset=utf-8" {
		t.Fatalf("%s: status %d, %s", path, w.Code, w.Header().Get("Content-Type"))
	}
	return w.Body.String()
}

// The lists of keys show each key once, with HTML and unprintable bytes escaped.
func TestKeysOnThePage(t *testing.T) {
	node := newFakeNode()
	node.set(func(n *fakeNode) { n.denied, n.asked = strangeKeys(), strangeKeys() })
	s := New(config(node))
	for _, path := range []string{"/", "/live", "/clients", "/live?view=clients"} {
		page := render(t, s, path)
		if got, want := namesIn(page), strangeNames(); !slices.Equal(got, want) {
			t.Errorf("%s shows\n%q, want\n%q", path, got, want)
		}
		for _, bad := range []string{"<script>d", "<img src=x", "\x00", "\xff", "\u202e", "\u200b"} {
			if strings.Contains(page, bad) {
				t.Errorf("%s has %q", path, bad)
			}
		}
	}
}

func strangeNames() (names []string) {
	for _, k := range strangeKeys() {
		names = append(names, display.Readable(k.Bucket))
	}
	return names
}

func namesIn(page string) (names []string) {
	for _, m := range regexp.MustCompile(`<bdi class="name">([^<]*)</bdi>`).FindAllStringSubmatch(page, -1) {
		names = append(names, html.UnescapeString(m[1]))
	}
	return names
}

// The status page has no inline scripts or styles, which its Content-Security-Policy would block.
func TestPageHasNoInlineCode(t *testing.T) {
	page := render(t, New(config(newFakeNode())), "/")
	for _, bad := range []string{"style=", "<style", "javascript:", " onload=", " onclick=", "http://", "https://"} {
		if strings.Contains(page, bad) {
			t.Errorf("the page has %q", bad)
		}
	}
	if strings.Count(page, "<script") != 1 || !strings.Contains(page, `<script src="/page.js" defer></script>`) {
		t.Error("the page has a script other than page.js")
	}
	if !strings.Contains(page, `<noscript><meta http-equiv="refresh"`) {
		t.Error("without scripts it is never refreshed")
	}
}

// Each section is in one view only.
func TestViews(t *testing.T) {
	s := New(config(newFakeNode()))
	views := map[string][]string{
		"/":         {"Decisions per second", "Nobody was denied."},
		"/policies": {"No policies.", "Nobody is blocked."},
		"/clients":  {"No client records.", "Busiest"},
		"/nodes": {
			"1.2.3", "up 1m 0s", `"keys">12<`, "of 1 GB", "heap 5 MB", "at most 10,000 at once",
			`token-bucket</th><td class="number">50</td><td class="number">20</td><td class="number">28.6</td>`,
		},
	}
	for path := range views {
		page := render(t, s, path)
		for owner, texts := range views {
			for _, text := range texts {
				if strings.Contains(page, text) != (owner == path) {
					t.Errorf("%s: %q belongs only in %s", path, text, owner)
				}
			}
		}
		if !strings.Contains(page, `href="`+path+`" aria-current`) || !strings.Contains(page, ">Needs attention<") {
			t.Errorf("%s lacks its mark in the navigation, or the verdict", path)
		}
	}
}

func TestOverviewBeginsWithTraffic(t *testing.T) {
	page := render(t, New(config(newFakeNode())), "/")
	got := regexp.MustCompile(`id="(findings|h-traffic|h-denied|tile-members|tile-leader)"`).FindAllString(page, -1)
	want := `id="findings" id="h-traffic" id="h-denied" id="tile-members" id="tile-leader"`
	if strings.Join(got, " ") != want {
		t.Errorf("the order is %s, want %s", got, want)
	}
}

func TestSearchHasItsOwnView(t *testing.T) {
	_, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	for _, path := range []string{"/?", "/live?"} {
		for _, query := range []string{"client=acme", "key=k", "range=192.0.2.0/24", "list=bots", "policy=none&bucket=b", "client="} {
			page, searches := render(t, s, path+query), query != "client="
			if strings.Contains(page, `id="explanation"`) != searches || strings.Contains(page, `id="h-traffic"`) == searches {
				t.Errorf("%s%s must have either an explanation or the overview:\n%s", path, query, page)
			}
		}
	}
}

func TestOnlyWarningsAreAmber(t *testing.T) {
	_, cfg := newFakeCluster(newFakeNode())
	s := New(cfg)
	s.ops.Missing = func() activity.Missing { return activity.Missing{Slots: 1, Nodes: []string{"n2"}} }
	expectPage(t, browse(s, "", "/?client=acme+", ""), http.StatusOK,
		`<p class="message note">This name starts or ends with a space.`, `<p class="message">`+s.ops.MissingNote())
}

func TestLatencyCoversOneMinute(t *testing.T) {
	var h samples
	var latency Latency
	var now Histogram
	for range 500 {
		latency.Observe(0, 1000, 1)
		now = latency.Histogram()
		h.add(&now)
	}
	if got := h.lastMinute(&now); got.count() != 60 {
		t.Errorf("%d decisions, want those of 60 seconds", got.count())
	}
}

func TestConcurrencyDecisionsAreCounted(t *testing.T) {
	s := &Snapshot{}
	s.Decisions[limit.Concurrency] = Outcomes{Allowed: 3, Denied: 1}
	s.Decisions[limit.FixedWindow] = Outcomes{Allowed: 50, Denied: 20}
	if got := s.decisions(); got != (Outcomes{Allowed: 53, Denied: 21}) {
		t.Errorf("totals are %+v, want 53 allowed and 21 denied", got)
	}
	want := algorithmRow{"concurrency", "3", "1", display.Percent(0.25)}
	if rows := algorithmRows(s); len(rows) != 2 || rows[1] != want {
		t.Errorf("rows are %v, want fixed-window and %v", rows, want)
	}
}
