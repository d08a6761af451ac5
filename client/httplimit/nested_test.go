package httplimit_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

func TestNestedRulesHaveOwnBuckets(t *testing.T) {
	t.Parallel()
	five, ten := client.PerHour(5), client.PerHour(10)
	user := func(*http.Request) string { return "ada" }
	for _, tc := range []struct {
		name  string
		rules []httplimit.Rule // outermost first
		keys  []string         // expected bucket key of each rule
		used  int64            // expected used units in each bucket after one request
	}{
		{"single", []httplimit.Rule{{Limit: five}}, []string{"192.0.2.1"}, 1},
		{"two limits", []httplimit.Rule{{Limit: five}, {Limit: ten}}, []string{"192.0.2.1", "10/1h0m0s/10/token-bucket:192.0.2.1"}, 1},
		{
			"equal limits",
			[]httplimit.Rule{{Limit: five}, {Limit: five}, {Limit: five}},
			[]string{"192.0.2.1", "5/1h0m0s/5/token-bucket:192.0.2.1", "5/1h0m0s/5/token-bucket:5/1h0m0s/5/token-bucket:192.0.2.1"},
			1,
		},
		{"two keys", []httplimit.Rule{{Limit: five}, {Limit: ten, Key: user}}, []string{"192.0.2.1", "ada"}, 1},
		{"one has a name", []httplimit.Rule{{Limit: five, Name: "a"}, {Limit: ten}}, []string{"a:192.0.2.1", "192.0.2.1"}, 1},
		{"equal names", []httplimit.Rule{{Limit: five, Name: "a"}, {Limit: five, Name: "a"}}, []string{"a:192.0.2.1", "a:192.0.2.1"}, 1},
	} {
		limiter := offlineClient(t, client.Options{})
		var handler http.Handler = http.HandlerFunc(served)
		for _, rule := range slices.Backward(tc.rules) {
			handler = httplimit.Middleware(limiter, rule)(handler)
		}
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
		for i, rule := range tc.rules {
			d, err := limiter.Allow(t.Context(), tc.keys[i], rule.Limit, client.Cost(0))
			if used := rule.Limit.Units - d.Remaining; err != nil || used != tc.used {
				t.Errorf("%s: %s has used %d units (%v), want %d", tc.name, tc.keys[i], used, err, tc.used)
			}
		}
	}
}

// A request that passes through the same rule twice is charged once. The parts of a batch are requests of their own.
func TestReenteredRuleChargesOnce(t *testing.T) {
	t.Parallel()
	limited := httplimit.Middleware(offlineClient(t, client.Options{}), httplimit.Rule{Limit: client.PerHour(10)})
	var remaining []int64
	note := limited(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		d, _ := httplimit.Decision(r)
		remaining = append(remaining, d.Remaining)
	}))
	limited(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		note.ServeHTTP(w, r)
		note.ServeHTTP(w, r.Clone(r.Context()))
		note.ServeHTTP(w, httptest.NewRequestWithContext(r.Context(), http.MethodGet, "/", nil))
	})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
	if want := []int64{9, 8, 7}; !slices.Equal(remaining, want) {
		t.Errorf("remaining: %d, want %d", remaining, want)
	}
}

func TestOuterHandlerSeesPattern(t *testing.T) {
	t.Parallel()
	mux := http.NewServeMux()
	mux.HandleFunc("/items/{id}", func(_ http.ResponseWriter, r *http.Request) { _ = r.ParseForm() })
	r := httptest.NewRequest(http.MethodGet, "/items/7?a=b", nil)
	httplimit.Middleware(offlineClient(t, client.Options{}), httplimit.Rule{Limit: client.PerHour(1)})(mux).ServeHTTP(httptest.NewRecorder(), r)
	if r.Pattern != "/items/{id}" || r.PathValue("id") != "7" || r.Form.Get("a") != "b" {
		t.Errorf("Pattern = %q, id = %q, Form = %v", r.Pattern, r.PathValue("id"), r.Form)
	}
}
