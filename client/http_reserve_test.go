package client_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func alwaysAda(*http.Request) string { return "ada" }

// statusOf serves one request, and returns 0 if the handler panics.
func statusOf(handler http.Handler) int {
	defer func() { _ = recover() }()
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Code
}

func TestMiddlewareFollowsPolicies(t *testing.T) {
	t.Parallel()
	operator, s := withServer(t, client.Options{})
	counter, err := servertest.NewProxy(servertest.Delay, "RL.CHECK", s.addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(counter.Close)
	counter.Heal()
	handler := httplimit.Middleware(newClient(t, client.Options{Addrs: counter.Addrs}), httplimit.Rule{Key: alwaysAda})(http.NotFoundHandler())
	leaky := client.Limit{Units: 1000, Window: time.Second, Algorithm: client.LeakyBucket}
	for i, step := range []struct {
		limit           client.Limit
		requests, calls int
	}{
		{leaky, 2, 2},
		{concurrent(2000, time.Hour), 1, 3},
		{concurrent(2000, time.Hour), 1, 2},
		{leaky, 1, 2},
		{yearly(5000), 999, 2 * 999},
		{yearly(5000), 2, 2},
	} {
		setPolicy(t, operator, client.Policy{Name: "p", Limit: step.limit})
		before := counter.Sent()
		for range step.requests {
			if status := statusOf(handler); status != http.StatusNotFound {
				t.Fatalf("step %d: status %d", i, status)
			}
		}
		if calls := counter.Sent() - before; calls != step.calls {
			t.Errorf("step %d: %d calls, want %d", i, calls, step.calls)
		}
	}
}

func TestHandlerCost(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{},
		client.Policy{Name: "requests", Limit: yearly(100)},
		client.Policy{Name: "tokens", Limit: yearly(1000), Cost: "tokens"},
		client.Policy{Name: "streams", Limit: concurrent(1, time.Hour)})
	estimate := func(*http.Request) int64 { return 40 }
	limited := httplimit.Middleware(c, httplimit.Rule{Key: alwaysAda, Cost: estimate, CostAttr: "tokens", HandlerCost: true})
	denying := httplimit.Middleware(c, httplimit.Rule{Limit: yearly(1), Cost: estimate})
	var tokens int64
	for i, tc := range []struct {
		name    string
		status  int
		tokens  int64
		handler http.HandlerFunc
	}{
		{"estimate", 200, 40, func(http.ResponseWriter, *http.Request) {}},
		{"set", 200, 7, func(_ http.ResponseWriter, r *http.Request) { httplimit.SetCost(r.Context(), 7) }},
		{"panic", 0, 90, func(_ http.ResponseWriter, r *http.Request) { httplimit.SetCost(r.Context(), 90); panic("test") }},
		{"inner denial", 429, 0, denying(http.NotFoundHandler()).ServeHTTP},
		{"second stream", 429, 40, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(statusOf(limited(http.NotFoundHandler()))) }},
	} {
		status := statusOf(limited(tc.handler))
		tokens += tc.tokens
		got := [3]int64{usedByAda(t, c, "requests"), usedByAda(t, c, "tokens"), usedByAda(t, c, "streams")}
		if want := [3]int64{int64(i + 1), tokens, 0}; got != want || status != tc.status {
			t.Errorf("%s: status %d, used %v; want %d, %v", tc.name, status, got, tc.status, want)
		}
	}
}

func TestPriceIsTheEstimate(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{},
		client.Policy{Name: "requests", Limit: yearly(100)},
		client.Policy{Name: "quota", Limit: yearly(1000), Cost: "price"})
	if _, err := c.SetPolicy(t.Context(), client.Policy{Name: "any", Price: new(int64(5))}); err != nil {
		t.Fatal(err)
	}
	if p, _, err := c.Policy(t.Context(), "any"); err != nil || p.Price == nil || *p.Price != 5 {
		t.Errorf("the price is read as %+v, %v", p, err)
	}
	limited := httplimit.Middleware(c, httplimit.Rule{Key: alwaysAda, CostAttr: "price", HandlerCost: true})
	statusOf(limited(http.NotFoundHandler()))
	statusOf(limited(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { httplimit.SetCost(r.Context(), 1) })))
	if requests, quota := usedByAda(t, c, "requests"), usedByAda(t, c, "quota"); requests != 2 || quota != 6 {
		t.Errorf("%d requests and %d units are used, want 2 and 6", requests, quota)
	}
}

func TestOwnCostWinsOverAPrice(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{}, client.Policy{Name: "quota", Limit: yearly(19), Cost: "price"})
	ctx, ada := t.Context(), client.Request{Client: "ada"}
	if _, err := c.SetPolicy(ctx, client.Policy{Name: "any", Price: new(int64(5))}); err != nil {
		t.Fatal(err)
	}
	check := func(options ...client.Option) func() { return func() { _, _ = c.Check(ctx, ada, options...) } }
	reserve := func(end func(*client.Reservation), options ...client.Option) func() {
		return func() {
			r, err := c.ReserveCheck(ctx, ada, 1, options...)
			if err != nil {
				t.Fatal(err)
			}
			end(r)
		}
	}
	release := func(r *client.Reservation) { _ = r.Release(ctx) }
	var used int64
	for _, step := range []struct {
		name  string
		do    func()
		units int64
	}{
		{"no cost", check(), 5},
		{"Release", reserve(release), 5},
		{"AtMost", reserve(release, client.AtMost()), 1},
		{"Settle", reserve(func(r *client.Reservation) { _, _ = r.Settle(ctx, 1) }), 1},
		{"Settle of tokens", reserve(func(r *client.Reservation) { _, _ = r.Settle(ctx, 1, client.AttrCost("tokens", 9)) }), 5},
		{"denied for its price", check(), 0},
		{"Cost after that denial", check(client.Cost(1)), 1},
	} {
		step.do()
		if used += step.units; usedByAda(t, c, "quota") != used {
			t.Fatalf("%s: %d units are used, want %d", step.name, usedByAda(t, c, "quota"), used)
		}
	}
}

func TestOnlyFailedLoginsCount(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{})
	limited := httplimit.Middleware(c, httplimit.Rule{Limit: yearly(2), ResponseCost: func(_ *http.Request, status int, _ http.Header) int64 {
		if status < 400 {
			return 0
		}
		return 1
	}})
	for i, step := range [][2]int{{200, 200}, {401, 401}, {200, 200}, {200, 200}, {401, 401}, {200, 429}} {
		if got := statusOf(limited(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(step[0]) }))); got != step[1] {
			t.Errorf("login %d: status %d, want %d", i, got, step[1])
		}
	}
}

func TestDisconnectReleases(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{})
	one, statuses := concurrent(1, time.Hour), make(chan int, 1)
	limited := httplimit.Middleware(c, httplimit.Rule{Key: alwaysAda, Limit: one, ResponseCost: func(_ *http.Request, status int, _ http.Header) int64 {
		statuses <- status
		return 1
	}})
	for want, handler := range map[int]http.HandlerFunc{
		http.StatusOK: func(w http.ResponseWriter, r *http.Request) {
			if err := http.NewResponseController(w).SetWriteDeadline(time.Time{}); err != nil {
				t.Error(err)
			}
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		},
		http.StatusSwitchingProtocols: func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
			_, _ = io.Copy(io.Discard, conn)
			_ = conn.Close()
		},
	} {
		web := httptest.NewServer(limited(handler))
		t.Cleanup(web.Close)
		response, err := web.Client().Get(web.URL)
		if err != nil {
			t.Fatal(err)
		}
		if remaining(t, c, "ada", one) != 0 {
			t.Errorf("status %d: the open response holds no unit", want)
		}
		_ = response.Body.Close()
		eventually(t, "the release", func() bool { return remaining(t, c, "ada", one) == 1 })
		if got := <-statuses; got != want {
			t.Errorf("ResponseCost got status %d, want %d", got, want)
		}
	}
}

func TestConcurrencyHasNoWindow(t *testing.T) {
	t.Parallel()
	c, _ := withServer(t, client.Options{})
	limited := httplimit.Middleware(c, httplimit.Rule{Name: "a", Limit: concurrent(3, time.Hour)})
	w := httptest.NewRecorder()
	limited(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if got, want := w.Header().Get("RateLimit-Policy")+" "+w.Header().Get("RateLimit"), `"a";q=3 "a";a=2`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
