package packages_test

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
)

// This file holds for Go what client/node/test/application.test.mjs holds for Node.js.

type countIf = map[string]func(int) bool

func billed(status int) bool { return status < http.StatusMultipleChoices }
func failed(status int) bool { return status == http.StatusUnauthorized }

func answers(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

// limited wraps handler in the rules, outermost first, for a client of the tier app that has the test's name.
func limited(t *testing.T, limiter *client.Client, handler http.Handler, rules ...httplimit.Rule) http.Handler {
	t.Helper()
	if len(rules) == 0 {
		return handler
	}
	rule := rules[0]
	rule.Key = func(*http.Request) string { return t.Name() }
	rule.Tier = func(*http.Request) string { return "app" }
	return httplimit.Middleware(limiter, rule)(limited(t, limiter, handler, rules[1:]...))
}

func TestGoCharges(t *testing.T) {
	t.Parallel()
	limiter := connect(t, startServer(t).Addr())
	type rules = []httplimit.Rule
	costs := func(units int64) func(*http.Request) int64 { return func(*http.Request) int64 { return units } }
	estimates := httplimit.Rule{HandlerCost: true, CostAttr: "tokens", Cost: costs(4000)}
	bills := estimates
	bills.CountIf = countIf{"tokens": billed, "price": billed}
	logins := httplimit.Rule{CountIf: countIf{"failures": failed}}
	reports := func(cost int64, status int) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			httplimit.SetCost(r.Context(), cost)
			w.WriteHeader(status)
		}
	}
	var disconnect context.CancelFunc
	leavesEarly := func(w http.ResponseWriter, r *http.Request) { disconnect(); answers(404)(w, r) }
	leavesLate := func(w http.ResponseWriter, r *http.Request) { answers(404)(w, r); disconnect() }
	for _, c := range []struct {
		name, path string // the default is /reports
		rules      rules
		handler    http.HandlerFunc
		want       string // the status, and the used requests, credits, tokens and logins
	}{
		{"the same question", "", rules{{}, {}, {}}, answers(200), "200 1 50 1 0"},
		{"the same slot", "/slot", rules{{}, {}}, answers(200), "200 1 1 1 0"},
		{"different questions", "", rules{{Cost: costs(2)}, {Cost: costs(3)}, {Cost: costs(2)}}, answers(200), "200 5 5 5 0"},
		{"CountIf further in", "", rules{estimates, bills}, answers(404), "404 1 0 0 0"},
		{"CountIf too late", "", rules{{}, logins}, answers(200), "500 1 50 1 0"},
		{"an ambiguous path", "/a/..;/../../reports", rules{{}}, answers(200), "400 0 0 0 0"},
		{"a denial further in", "", rules{estimates, {Cost: costs(1001)}}, answers(200), "429 1 0 0 0"},
		{"billed", "", rules{bills}, reports(7, 200), "200 1 50 7 0"},
		{"a redirect", "", rules{bills}, answers(307), "307 1 0 0 0"},
		{"reported but not billed", "", rules{bills}, reports(7, 422), "422 1 0 0 0"},
		{"a panic", "", rules{bills}, func(http.ResponseWriter, *http.Request) { panic("failed") }, "500 1 0 0 0"},
		{"a disconnect before the response", "", rules{bills}, leavesEarly, "404 1 50 4000 0"},
		{"a disconnect after it", "", rules{bills}, leavesLate, "404 1 0 0 0"},
		{"an upgrade", "/signin", rules{logins}, answers(101), "101 1 1 1 1"},
		{"a right password", "/signin", rules{logins}, answers(200), "200 1 1 1 0"},
		{"a wrong password", "/signin", rules{logins}, answers(401), "401 1 1 1 1"},
		{"the price stays", "", rules{logins}, answers(200), "200 1 50 1 0"},
		{"a cost of 1 replaces the price", "", rules{{HandlerCost: true, CountIf: logins.CountIf}}, reports(1, 200), "200 1 1 1 0"},
		{"the own cost", "", rules{{CountIf: countIf{"cost": billed}}}, answers(404), "404 0 0 0 0"},
		{"a wrong name", "", rules{{CountIf: countIf{"a b": billed}}}, answers(200), "500 0 0 0 0"},
		{"a name with a Limit", "", rules{{Limit: client.PerHour(1), CountIf: logins.CountIf}}, answers(200), "500 0 0 0 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ctx context.Context
			ctx, disconnect = context.WithCancel(t.Context())
			defer disconnect()
			status := post(ctx, limited(t, limiter, c.handler, c.rules...), cmp.Or(c.path, "/reports"))
			rows, err := limiter.Usage(t.Context(), client.Request{Client: t.Name(), Tier: "app", URI: "POST /signin"})
			noError(t, err)
			used := map[string]int64{}
			for _, row := range rows {
				used[strings.TrimPrefix(row.Policy, "app-")] = row.Used
			}
			if got := fmt.Sprint(status, used["requests"], used["credits"], used["tokens"], used["logins"]); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// post returns the status of a request, which is 500 after a panic.
func post(ctx context.Context, handler http.Handler, path string) (status int) {
	defer func() {
		if recover() != nil {
			status = http.StatusInternalServerError
		}
	}()
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, nil))
	return w.Code
}

func TestGoParallelGuesses(t *testing.T) {
	t.Parallel()
	limiter := connect(t, startServer(t).Addr())
	for _, rule := range []httplimit.Rule{
		{CountIf: countIf{"failures": failed}},
		{CountIf: countIf{"cost": failed}, Limit: client.PerHour(5)},
	} {
		for range 6 {
			post(t.Context(), limited(t, limiter, answers(http.StatusOK), rule), "/signin")
		}
		var undecided, running sync.WaitGroup
		undecided.Add(100)
		guesses := make(chan bool, 100)
		handler := limited(t, limiter, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			guesses <- true
			undecided.Done()
			undecided.Wait()
			w.WriteHeader(http.StatusUnauthorized)
		}), rule)
		for range 100 {
			running.Go(func() {
				if post(t.Context(), handler, "/signin") != http.StatusUnauthorized {
					undecided.Done()
				}
			})
		}
		running.Wait()
		if len(guesses) != 5 {
			t.Errorf("%d guesses have passed a limit of 5", len(guesses))
		}
	}
}
