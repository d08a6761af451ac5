package examples_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	// wordEvent is the server-sent event for one word of the mock model's answer. It contains
	// U+2028, which some line readers mistake for the end of a line.
	wordEvent  = `data: {"choices":[{"delta":{"content":"word` + "\u2028" + `"}}],"usage":null}` + "\n\n"
	lastEvents = `data: {"choices":[],"usage":{"total_tokens":1530}}` + "\n\ndata: [DONE]\n\n"

	// neverFits is in the middleware's denial of a request for which waiting would not help.
	neverFits = "exceeds the capacity"

	// streamLease is how long a stream keeps its concurrency unit without a renewal. The test uses
	// it instead of the recipe's 30 seconds.
	streamLease = 5 * time.Second

	// holdTime is longer than streamLease, and than the 5 seconds for which uvicorn keeps an idle
	// connection by default.
	holdTime = 6 * time.Second
)

func llmGateways() []recipe {
	return []recipe{
		{
			name: "Go", file: "llm-gateway/main.go",
			probe:   []string{"true"},
			command: []string{filepath.Join(bin, "llm-gateway")},
		},
		{
			name: "Python", file: "llm-gateway/main.py", sendsKey: true,
			probe:   []string{condaPython, "-c", "import fastapi, httpx, redis.asyncio, uvicorn"},
			install: "(no package: the script needs micromamba)",
			command: []string{"env", "PYTHONPATH=../../../client/python", condaPython, "-B", "main.py"},
		},
	}
}

// TestLLMGateway checks what each gateway charges for every way in which a request can end. The plans of the one in
// Python are tested in tests/packages.
func TestLLMGateway(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	for _, r := range llmGateways() {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			g := startLLMGateway(t, r)
			g.expectAnswer("eve", "talk", 401, "unknown API key")
			if r.sendsKey { // its middleware decides before the prompt is read
				g.expectAnswer("ada", strings.Repeat("x", 40_000), 429, neverFits)
			} else {
				g.expectAnswer("ada", strings.Repeat("x", 64<<10+1), 413, "64 KiB")
				g.expectAnswer("ada", strings.Repeat("x", 40_000), 413, "limit of tokens")
			}
			g.expectChange("refused requests", usage{})

			g.expectAnswer("ada", "talk", 200, wordEvent+wordEvent+lastEvents)
			g.expectChange("a complete answer", usage{requests: 1, tokens: 1530})

			g.expectAnswer("ada", "fail", 502, "the model failed")
			g.expectChange("an error of the model", usage{requests: 1})

			if _, _, err := g.chat("ada", "drop"); err == nil {
				t.Error("an answer that broke off looks complete")
			}
			g.expectChange("an answer that broke off", usage{requests: 1, tokens: 3})

			g.testIdleConnection(g.testDisconnects)

			for range 5 {
				g.expectAnswer("ada", "talk", 200, lastEvents)
				g.expectChange("a complete answer", usage{requests: 1, tokens: 1530})
			}
			g.expectAnswer("ada", "talk", 429, "tokens")

			noError(t, g.limiter.Close())
			if r.sendsKey { // its middleware repeats the denial
				g.expectAnswer("ada", "talk", 429, "tokens")
			}
			g.expectAnswer("bob", "talk", 200, lastEvents)
		})
	}
}

// testIdleConnection checks that the gateway keeps a connection that is idle while meanwhile runs. If the
// gateway closed it before its caller does, a request at that moment would get a reset.
func (g *llmGateway) testIdleConnection(meanwhile func()) {
	conn, err := net.Dial("tcp", g.addr)
	noError(g.t, err)
	defer func() { _ = conn.Close() }()
	responses := bufio.NewReader(conn)
	ask := func(when string) {
		noError(g.t, conn.SetDeadline(time.Now().Add(testTimeout)))
		_, err := io.WriteString(conn, "POST /chat HTTP/1.1\r\nHost: gateway\r\nContent-Length: 0\r\n\r\n")
		noError(g.t, err)
		response, err := http.ReadResponse(responses, nil)
		if err != nil {
			g.t.Fatalf("no response on %s connection: %v", when, err)
		}
		noError(g.t, response.Body.Close()) // Close reads the rest
	}
	ask("a new")
	meanwhile()
	ask("an idle")
}

// testDisconnects keeps two streams open for longer than their lease. Then one caller disconnects in
// the middle of the model's answer, and the other before its answer has begun.
func (g *llmGateway) testDisconnects() {
	t := g.t
	ctx, disconnect := context.WithTimeout(t.Context(), testTimeout)
	defer disconnect()
	response, err := g.post(ctx, "ada", "hang")
	noError(t, err)
	defer func() { _ = response.Body.Close() }()
	_, err = io.ReadFull(response.Body, make([]byte, 2*len(wordEvent)))
	noError(t, err)
	go func() {
		if response, err := g.post(ctx, "ada", "mute"); err == nil {
			_ = response.Body.Close()
		}
	}()
	g.expectChange("two open streams", usage{requests: 2, tokens: 2002, streams: 2})

	g.expectAnswer("ada", "talk", 429, "streams")
	g.expectAnswer("bob", "talk", 200, lastEvents)
	servertest.Always(t, holdTime, "the streams keep their units", func() bool { return g.usage() == g.want })

	disconnect()
	g.expectChange("two disconnects", usage{tokens: 3 + 1 - 2002, streams: -2})
}

// mockModel streams an answer, or fails as the prompt says. Each prompt counts as one token.
func mockModel(w http.ResponseWriter, r *http.Request) {
	var request struct{ Messages [1]struct{ Content string } }
	body, _ := io.ReadAll(r.Body)
	err := json.Unmarshal(body, &request)
	prompt := request.Messages[0].Content
	if err != nil || prompt == "fail" {
		http.Error(w, "overloaded", http.StatusServiceUnavailable)
		return
	}
	if prompt != "mute" {
		_, _ = io.WriteString(w, wordEvent+wordEvent)
		_ = http.NewResponseController(w).Flush()
	}
	switch prompt {
	case "drop":
		panic(http.ErrAbortHandler)
	case "hang", "mute":
		<-r.Context().Done()
	default:
		_, _ = io.WriteString(w, lastEvents)
	}
}

// usage holds the units that the customer ada uses under each policy.
type usage struct{ requests, tokens, streams int64 }

// llmGateway is a running gateway with its rlserver.
type llmGateway struct {
	t       *testing.T
	addr    string
	limiter *rlserver.Server
	want    usage
}

func startLLMGateway(t *testing.T, r recipe) *llmGateway {
	t.Helper()
	limiter, err := rlserver.Start(t.Context(), rlserver.Options{Addr: servertest.FreeAddr(t)})
	noError(t, err)
	t.Cleanup(func() { noError(t, limiter.Close()) })
	// With a window of a year, no unit refills during the test.
	windows := strings.NewReplacer("window: 1m", "window: 365d", "window: 30s", "window: "+streamLease.String())
	policies := windows.Replace(readFile(t, "recipes/llm-gateway/policies.yaml"))
	noError(t, limiter.ApplyPolicies(t.Context(), strings.NewReader(policies)))
	addCustomers(t, limiter.Addr())

	model := httptest.NewServer(http.HandlerFunc(mockModel))
	t.Cleanup(model.Close)
	addr := r.start(t, limiter.Addr(), waitForLimiter, "MODEL_URL="+model.URL, "MODEL=mock", "no_proxy=127.0.0.1")
	return &llmGateway{t: t, addr: addr, limiter: limiter}
}

func (g *llmGateway) post(ctx context.Context, key, prompt string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+g.addr+"/chat", strings.NewReader(prompt))
	if err != nil {
		return nil, err
	}
	r.Header.Set("X-Api-Key", key+"-secret")               // for Go
	r.Header.Set("Authorization", "Bearer "+key+"-secret") // for Python
	return http.DefaultClient.Do(r)
}

// chat sends a prompt and reads the whole answer.
func (g *llmGateway) chat(key, prompt string) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(g.t.Context(), testTimeout)
	defer cancel()
	response, err := g.post(ctx, key, prompt)
	noError(g.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	noError(g.t, ctx.Err())
	mayRetry := response.StatusCode == http.StatusTooManyRequests && !strings.Contains(string(text), neverFits)
	if retry := response.Header.Get("Retry-After"); (retry != "") != mayRetry {
		g.t.Errorf("status %d with Retry-After %q", response.StatusCode, retry)
	}
	return response.StatusCode, string(text), err
}

func (g *llmGateway) expectAnswer(key, prompt string, status int, text string) {
	g.t.Helper()
	if got, body, err := g.chat(key, prompt); err != nil || got != status || !strings.Contains(body, text) {
		g.t.Fatalf("%.10s: got %d %q, %v; want %d %q", prompt, got, body, err, status, text)
	}
}

// expectChange waits until the units that the customer ada uses have changed by the given amounts.
// after names the cause, for the failure message.
func (g *llmGateway) expectChange(after string, by usage) {
	g.t.Helper()
	g.want = usage{g.want.requests + by.requests, g.want.tokens + by.tokens, g.want.streams + by.streams}
	eventually(g.t, fmt.Sprintf("%+v after %s", g.want, after), func() bool { return g.usage() == g.want })
}

// usage returns the units that the customer ada uses under each policy, according to RL.EXPLAIN.
func (g *llmGateway) usage() usage {
	used := map[string]int64{}
	out := strings.Join(strings.Fields(redis(g.t, g.limiter.Addr(), "RL.EXPLAIN", "ada", "COST", "0")), " ")
	for _, name := range []string{"requests", "tokens", "streams"} {
		_, rest, _ := strings.Cut(out, "scope default policy "+name+" ")
		_, rest, _ = strings.Cut(rest, " decision ")
		var allowed, capacity, remaining int64
		if _, err := fmt.Sscan(rest, &allowed, &capacity, &remaining); err != nil {
			g.t.Fatalf("no decision for %s in %q", name, out)
		}
		used[name] = capacity - remaining
	}
	return usage{used["requests"], used["tokens"], used["streams"]}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
