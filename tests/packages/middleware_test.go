package packages_test

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// application starts an HTTP server that fails closed, and returns its address. Its handler of /work
// calls the URL upstream, and /twice has a second middleware.
type application func(t *testing.T, limiter, upstream string) string

// TestGo shows that testMiddleware expects what the Go middleware does.
func TestGo(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	testMiddleware(t, func(t *testing.T, addr, upstream string) string {
		limiter := connect(t, addr)
		proxies := httplimit.Proxies{Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}}
		inner := httplimit.Rule{Address: &proxies, Tier: func(*http.Request) string { return "inner" }}
		outer := httplimit.Rule{
			Address: &proxies, APIKey: httplimit.Header("Authorization"), Tier: httplimit.Header("Tier"),
			Key:   httplimit.First(httplimit.Header("User"), httplimit.Address(proxies)),
			Attrs: func(r *http.Request) []client.Attr { return []client.Attr{{Name: "team", Value: r.Header.Get("Team")}} },
			Cost: func(r *http.Request) int64 {
				cost, _ := strconv.ParseInt(cmp.Or(r.Header.Get("Cost"), "1"), 10, 64)
				return cost
			},
		}
		work := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/work" {
				status, _ := servertest.HTTPGet(t, upstream, "", "")
				w.WriteHeader(status)
			}
		})
		mux := http.NewServeMux()
		mux.Handle("/", work)
		mux.Handle("/twice", httplimit.Middleware(limiter, inner)(work))
		server := httptest.NewServer(httplimit.Middleware(limiter, outer)(mux))
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}, visitor.testQueries)
}

func connect(t *testing.T, addr string) *client.Client {
	t.Helper()
	limiter, err := client.New(client.Options{
		Addrs: []string{addr}, Password: "app-password", Timeout: servertest.Timeout, Fallback: client.Closed,
	})
	noError(t, err)
	t.Cleanup(limiter.Close)
	return limiter
}

func testPackage(t *testing.T, start application) {
	t.Helper()
	testMiddleware(t, start, visitor.testHosts, visitor.testQueries, visitor.testTable)
}

// testMiddleware checks what every middleware does, and then calls more.
func testMiddleware(t *testing.T, start application, more ...func(visitor)) {
	t.Helper()
	server := startServer(t)
	record := client.RecordChange{Name: "acme", Tier: new("gold"), AddKeys: []string{"sécret"}}
	_, err := connect(t, server.Addr()).SetRecord(t.Context(), record)
	noError(t, err)
	statuses := make(chan int, 1) // each call of the upstream waits for one
	calls := make(chan bool, 10)
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls <- true
		w.WriteHeader(cmp.Or(<-statuses, http.StatusOK))
	}))
	defer upstream.Close()
	defer close(statuses)
	relay := newRelay(t, server.Addr())
	v := visitor{t, start(t, relay.addr, upstream.URL), server}

	v.testPaths()
	v.testIdentities()
	v.testWindows()
	v.testBusy(connect(t, server.Addr()))
	for _, test := range more {
		test(v)
	}

	began := time.Now()
	v.ask("GET /paced")
	if got := v.ask("GET /paced"); !strings.HasPrefix(got, "200") || time.Since(began) < 450*time.Millisecond {
		t.Errorf("a leaky bucket did not delay a request: %s", got)
	}

	// A unit of a concurrency limit is held until the handler stops, however that happens.
	conn := v.send("GET /work")
	servertest.Eventually(t, "the handler runs", func() bool { return len(calls) > 0 })
	noError(t, conn.Close())
	servertest.Always(t, time.Second/2, "the unit is held", func() bool { return v.ask("GET /work") == "429 work 0" })
	statuses <- http.StatusOK
	for _, status := range []int{500, 200, 200} {
		statuses <- status
		servertest.Within(t, 20*time.Second, "the unit is free", func() bool {
			return strings.HasPrefix(v.ask("GET /work"), strconv.Itoa(status))
		})
	}

	noError(t, server.Close())
	if got := v.ask("GET /other"); !strings.HasPrefix(got, "429") {
		t.Errorf("during an outage: got %s", got)
	}
}

func (v visitor) testPaths() {
	v.expect("200", "GET /other")
	v.expect("200 login 0", "POST /login")
	for _, path := range []string{
		"/login", "/LOGIN/", "/%6Cogin", "//login", "/a/../login", "/login;a=b", "http://example.com/login",
		"/login?" + strings.Repeat("q", 9000),
	} {
		v.expect("429 login 0", "POST "+path)
	}
	v.expect("200 cafe 0", "GET /caf%C3%A9")
	v.expect("400", "GET /a/..;/login")
	v.expect("414", "GET /"+strings.Repeat("p", 3000))
	v.expect("414", "GET /"+strings.Repeat("p", 9000))
	if got := v.ask("GET /teams/../other"); got != "400" && got != "307" { // Go's router redirects
		v.t.Errorf("a dot segment reached the handler: %s", got)
	}
}

// testBusy checks that a ceiling's denial says why, and is not repeated to another client.
func (v visitor) testBusy(operator *client.Client) {
	ceiling := client.Policy{
		Name: "backend", Limit: client.Limit{Units: 10, Window: 300 * 24 * time.Hour},
		Tier: "shared", Per: "-", Fair: "client", Priority: 1000,
	}
	_, err := operator.SetPolicy(v.t.Context(), ceiling)
	noError(v.t, err)
	for range 7 {
		v.ask("GET /other", "Tier: shared", "User: noisy")
	}
	conn := v.send("GET /other", "Tier: shared", "User: noisy")
	defer func() { _ = conn.Close() }()
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	noError(v.t, err)
	defer func() { _ = response.Body.Close() }()
	var problem struct{ Title string }
	noError(v.t, json.NewDecoder(response.Body).Decode(&problem))
	if response.StatusCode != http.StatusTooManyRequests || problem.Title != "The service is busy" {
		v.t.Errorf("a noisy client got %s with the title %q", response.Status, problem.Title)
	}
	v.expect("200 backend 1", "GET /other", "Tier: shared", "User: quiet")
}

func (v visitor) testIdentities() {
	const from = "X-Forwarded-For: "
	long := strings.Repeat("x", 5000)
	v.expect("200 login 0", "POST /login", from+"2001:db8::1")
	v.expect("429 login 0", "POST /login", from+"2001:db8::2")
	v.expect("429", "GET /other", from+"203.0.113.9", "User: ada")
	v.ask("POST /login", from+"nonsense")
	v.expect("429 login 0", "POST /login", from+long)

	v.expect("200 gold 9", "GET /other", "Authorization: bearer sécret")
	v.expect("200 gold 5", "GET /other", "Authorization: sécret", "Cost: 4", from+"192.0.2.1")
	for _, header := range []string{"Authorization: invented", "Authorization: \xff", "Authorization: " + long, "Tier: " + long} {
		v.expect("429 login 0", "POST /login", header)
	}
	v.expect("200 login 0", "POST /login", "User: "+long)
	v.expect("429 login 0", "POST /login", "User: "+long)
	v.expect("200 teams 0", "GET /teams", "Team: "+long)
	v.expect("429 teams 0", "GET /teams", "Team: "+long, "User: ada")
	v.expect("500", "GET /other", "Cost: -1")

	v.expect("200 inner 2", "GET /twice", "Tier: gold")
	v.expect("200 gold 0", "GET /twice", "Tier: gold", "Cost: 9")
}

// testWindows checks the parameter w, which depends on the algorithm of the policy that the reply names.
func (v visitor) testWindows() {
	header := v.response("GET /month").Header
	end, _ := strconv.ParseInt(header.Get("X-Ratelimit-Reset"), 10, 64)
	w, _ := strconv.ParseInt(strings.TrimPrefix(header.Get("Ratelimit"), `"month";a=999;w=`), 10, 64)
	if time.Until(time.Unix(end-w, 0)).Abs() > time.Minute {
		v.t.Errorf("w is not the time until the month ends: %v", header)
	}
	for tier, want := range map[string]string{
		"other": `"slots";q=2 "slots";a=1`,
		"slow":  `"slots-rate";q=1;w=3600 "slots-rate";a=0;w=3600`,
	} {
		header := v.response("GET /slots", "Tier: "+tier, "User: "+tier).Header
		if got := header.Get("Ratelimit-Policy") + " " + header.Get("Ratelimit"); got != want {
			v.t.Errorf("got %s, want %s", got, want)
		}
	}
}

// testHosts checks the attribute host, which only the middleware for Python and Node.js sets by itself.
func (v visitor) testHosts() {
	v.expect("200", "GET /shop")
	v.expect("200 shop 0", "GET /shop", "Host: shop.example")
	v.expect("429 shop 0", "GET /shop", "Host: SHOP.example.:8080")
	v.expect("200 site 0", "GET /site", "Host: [2001:DB8::1]:8080")
	v.expect("429 site 0", "GET /site", "Host: [2001:db8::1]")
	v.expect("200 site 0", "GET /site", "Host: [2001:db8::2]")
}

// visitor sends requests exactly as they are written.
type visitor struct {
	t      *testing.T
	addr   string
	server *rlserver.Server
}

func (v visitor) send(request string, headers ...string) net.Conn {
	v.t.Helper()
	conn, err := net.Dial("tcp", v.addr)
	noError(v.t, err)
	noError(v.t, conn.SetDeadline(time.Now().Add(servertest.Timeout)))
	if !slices.ContainsFunc(headers, func(header string) bool { return strings.HasPrefix(header, "Host:") }) {
		headers = append(headers, "Host: example.com")
	}
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\n%s\r\n\r\n", request, strings.Join(headers, "\r\n"))
	noError(v.t, err)
	return conn
}

// answer is a response without its body.
type answer struct {
	Status int
	Header http.Header
}

// response sends a request, and checks that a refusal has a problem as its body.
func (v visitor) response(request string, headers ...string) answer {
	v.t.Helper()
	conn := v.send(request, headers...)
	defer func() { _ = conn.Close() }()
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	noError(v.t, err)
	defer func() { _ = response.Body.Close() }()
	h := response.Header
	if response.StatusCode/100 == 4 {
		var problem struct{ Status int }
		err := json.NewDecoder(response.Body).Decode(&problem)
		if problem.Status != response.StatusCode || h.Get("Content-Type") != "application/problem+json" {
			v.t.Errorf("%.40s: %s has no problem as its body: %v, %v", request, response.Status, h, err)
		}
	}
	return answer{response.StatusCode, h}
}

// ask returns the status, and the policy and remaining units if the response has such headers.
func (v visitor) ask(request string, headers ...string) string {
	v.t.Helper()
	got := v.response(request, headers...)
	policy, _, _ := strings.Cut(got.Header.Get("Ratelimit-Policy"), ";")
	remaining := strings.Join(got.Header.Values("X-Ratelimit-Remaining"), ",")
	return strings.TrimSpace(fmt.Sprintln(got.Status, strings.Trim(policy, `"`), remaining))
}

func (v visitor) expect(want, request string, headers ...string) {
	v.t.Helper()
	if got := v.ask(request, headers...); got != want {
		v.t.Errorf("%.40s %.40q: got %s, want %s", request, headers, got, want)
	}
}
