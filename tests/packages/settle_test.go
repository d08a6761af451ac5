package packages_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// The applications of this file reserve 40 tokens for the client in the header User. Their handler of /stream relays
// the upstream's lines, and reports each as the tokens so far. Any other handler reports the header Tokens, and then
// fails if there is a header Fail.

// TestGoSettles shows that testSettling expects what the Go middleware does.
func TestGoSettles(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	testSettling(t, func(t *testing.T, addr, upstream string) string {
		report := func(r *http.Request, tokens string) {
			if n, err := strconv.ParseInt(tokens, 10, 64); err == nil {
				httplimit.SetCost(r.Context(), n)
			}
		}
		mux := http.NewServeMux()
		mux.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) {
			report(r, r.Header.Get("Tokens"))
			if r.Header.Get("Fail") != "" {
				panic(http.ErrAbortHandler)
			}
		})
		mux.HandleFunc("/stream", func(w http.ResponseWriter, r *http.Request) {
			request, _ := http.NewRequestWithContext(r.Context(), http.MethodGet, upstream, nil)
			answer, err := http.DefaultClient.Do(request)
			if err != nil {
				t.Error(err)
				return
			}
			defer func() { _ = answer.Body.Close() }()
			for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
				report(r, lines.Text())
				writeLine(w, lines.Text())
			}
		})
		server := httptest.NewServer(httplimit.Middleware(connect(t, addr), httplimit.Rule{
			Key: httplimit.Header("User"), Tier: func(*http.Request) string { return "llm" },
			HandlerCost: true, CostAttr: "tokens", Cost: func(*http.Request) int64 { return 40 },
		})(mux))
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	})
}

func writeLine(w http.ResponseWriter, line string) {
	_, _ = io.WriteString(w, line+"\n")
	_ = http.NewResponseController(w).Flush()
}

func testPackageSettles(t *testing.T, start application) {
	t.Helper()
	testSettling(t, start, metered.testCommands, metered.testExcluded)
}

// metered is a visitor of an application whose handlers report their cost.
type metered struct {
	visitor

	limiter *client.Client
	relay   *relay
	answers chan chan string // the lines of the upstream's next answer
}

// testSettling checks what is charged for each way in which a request can end, and then calls more.
func testSettling(t *testing.T, start application, more ...func(metered)) {
	t.Helper()
	server := startServer(t)
	m := metered{limiter: connect(t, server.Addr()), relay: newRelay(t, server.Addr()), answers: make(chan chan string, 1)}
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		for line := range <-m.answers {
			if line == "break" {
				panic(http.ErrAbortHandler)
			}
			writeLine(w, line)
		}
	}))
	t.Cleanup(upstream.Close)
	m.visitor = visitor{t, start(t, m.relay.addr, upstream.URL), server}

	m.expect("200 streams 1", "GET /other", "User: silent")
	m.expectUsed("silent", 40, 0)
	m.expect("200 streams 1", "GET /other", "User: exact", "Tokens: 70")
	m.expectUsed("exact", 70, 0)
	m.expect("429 tokens 30", "GET /other", "User: exact", "Tokens: 1")
	m.expectUsed("exact", 70, 0)

	conn := m.send("GET /other", "User: failed", "Tokens: 7", "Fail: yes")
	m.expectUsed("failed", 7, 0)
	noError(t, conn.Close())

	m.stream("complete", func(lines chan<- string, _ net.Conn) { lines <- "15" })
	m.expectUsed("complete", 15, 0)
	m.stream("broken", func(lines chan<- string, _ net.Conn) { lines <- "break" })
	m.expectUsed("broken", 12, 0)
	m.stream("gone", func(lines chan<- string, conn net.Conn) {
		noError(t, conn.Close())
		servertest.Eventually(t, "the disconnect ends the request", func() bool {
			select {
			case lines <- "12": // a WSGI server notices a disconnect only when it writes
			default:
			}
			return m.used("gone")["streams"] == 0
		})
	})
	m.expectUsed("gone", 12, 0)

	for _, test := range more {
		test(m)
	}
}

// stream calls meanwhile when the visitor has the first line of a stream, and the lease has been renewed.
func (m metered) stream(user string, meanwhile func(lines chan<- string, conn net.Conn)) {
	lines := make(chan string, 1)
	defer close(lines)
	lines <- "12"
	m.answers <- lines
	conn := m.send("GET /stream", "User: "+user)
	m.t.Cleanup(func() { _ = conn.Close() })
	for response := bufio.NewScanner(conn); response.Text() != "12"; {
		if !response.Scan() {
			m.t.Fatalf("%s: the stream has no first line: %v", user, response.Err())
		}
	}
	servertest.Eventually(m.t, "a renewal", func() bool { return len(m.relay.checksOf(user)) > 1 })
	m.expectUsed(user, 40, 1)
	meanwhile(lines, conn)
}

// testCommands checks that all calls describe one request, and that none has a cost that the application did not give.
func (m metered) testCommands() {
	checks := m.relay.checksOf("complete")
	first, last := checks[0], len(checks)-1
	if strings.Contains(first, "COST") || strings.Contains(first, "price") {
		m.t.Errorf("the middleware has added a cost: %s", first)
	}
	want := append(slices.Repeat([]string{first}, last), strings.Replace(first, "tokens 40", "tokens 15 END", 1))
	if !slices.Equal(checks, want) {
		m.t.Errorf("got %q, want %q", checks, want)
	}
}

// testExcluded checks that only the plain spelling of a route is left out.
func (m metered) testExcluded() {
	for _, request := range []string{"GET /health", "GET /health?a=/b", "POST /jobs/7/state", "GET /static/a/.b.css"} {
		m.expect("200", request, "User: excluded", "Tokens: 5")
	}
	if checks := m.relay.checksOf("excluded"); len(checks) > 0 {
		m.t.Errorf("a route that is left out was decided: %q", checks)
	}
	for i, request := range []string{
		"POST /health", "GET /health/", "GET /healthy", "GET /HEALTH", "GET /a/health", "GET /other?/health",
		"GET /health/../other", "GET /other/../health", "GET /health;a", "GET /health%0A", "GET /health%3Fa",
		"GET /jobs//state", "GET /jobs/../state", "GET /jobs/7/8/state", "GET /jobs/7%2F8/state",
		"GET /static", "GET /statics/a", "GET /static/../other", "GET /static/%2e%2e/other", "GET /static/..%2Fother",
		"GET /static/..;/other", `GET /static/..\other`, "GET /static//other",
	} {
		user := fmt.Sprint("spelling", i)
		m.ask(request, "User: "+user)
		if len(m.relay.checksOf(user)) == 0 {
			m.t.Errorf("%s was left out", request)
		}
	}
}

func (m metered) used(user string) map[string]int64 {
	rows, err := m.limiter.Usage(m.t.Context(), client.Request{Client: user, Tier: "llm"})
	noError(m.t, err)
	used := map[string]int64{}
	for _, row := range rows {
		used[row.Policy] = row.Used
	}
	return used
}

func (m metered) expectUsed(user string, tokens, streams int64) {
	m.t.Helper()
	servertest.Eventually(m.t, fmt.Sprintf("%s uses %d tokens and %d streams", user, tokens, streams), func() bool {
		used := m.used(user)
		return used["tokens"] == tokens && used["streams"] == streams
	})
}
