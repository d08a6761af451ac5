package packages_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	llmRecipe = "examples/recipes/llm-gateway/"
	bobsKey   = "Bearer bob-secret"
	wordEvent = `data: {"choices":[{"delta":{"content":"word"}}]}` + "\n"
)

// TestLLMAPI runs the recipe for FastAPI with its plans and customers on three nodes. Each step continues the last one.
func TestLLMAPI(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	api := startLLMAPI(t, inCheckout(t, "."))
	api.testRates()
	api.testPrices()
	api.testStreams()
	api.testMail()
	api.testOverage()
	api.testWholeUsage()

	api.run("block", "bob", "--for", "1h")
	api.await("RL.CHECK bob PEEK", "[:0 ")
	api.expect("429", "GET /models", bobsKey, "")
	api.expect("200", "GET /health", bobsKey, "")
}

func TestLLMAPIOfTheLastRelease(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	api := startLLMAPI(t, lastRelease(t))
	api.testPrices()
	api.testStreams()
	api.testMail()
}

// testRates checks that each of ada's keys has 70 requests, and both together 100. Free requests count too.
func (api *llmAPI) testRates() {
	spellings := []string{"Bearer %s", "bearer %s", "BEARER   %s", "Token %s", "%s"}
	for i := range 70 {
		api.expect("200", "GET /models", fmt.Sprintf(spellings[i%len(spellings)], "ada-secret"), "")
	}
	for _, spelling := range append(spellings, "Bearer\t%s", "Bearer %s x", `Token token="%s"`) {
		api.expect("429 pro-key", "GET /models", fmt.Sprintf(spelling, "ada-secret"), "")
	}
	api.expect("400", "GET /models", "Bearer bob-secret ada-secret", "")
	for range 30 {
		api.expect("200", "GET /models", "Bearer ada-second-secret", "")
	}
	api.expect("429 pro-rate", "GET /models", "Bearer ada-second-secret", "")
	api.expectUsed("ada", "pro-credits", 0)

	for i := range 10 {
		api.expect("401", "GET /models", fmt.Sprint("Bearer invented-", i), "")
	}
	api.expect("429 anonymous", "GET /models", "Bearer invented", "")
}

// testPrices checks that the quota counts the prices of successful requests, while the rate counts requests.
func (api *llmAPI) testPrices() {
	for i, request := range []struct{ path, want string }{
		{"/embed", "200"},
		{"/%65mbed?a=/models", "200"},
		{"/embed/", "307"},
		{"/EMBED", "404"},
		{"//embed", "404"},
		{"/models/../embed", "400"},
	} {
		api.expect(request.want, "POST "+request.path, bobsKey, "text")
		api.expectUsed("bob", "free-credits", min(5*(i+1), 10))
	}
	api.expect("502", "POST /embed", bobsKey, "fail") // the application's price of 0 wins
	api.expect("413", "POST /chat", bobsKey, strings.Repeat("x", 64<<10+1))
	api.expectUsed("bob", "free-credits", 10)
	api.expectUsed("bob", "free-tokens", 0)
	api.expectUsed("bob", "free-rate", 7)
}

// testStreams checks that a stream holds its unit, and that its tokens are charged once, even after a disconnect.
func (api *llmAPI) testStreams() {
	api.expect("200", "POST /chat", bobsKey, "talk")
	api.expectUsed("bob", "free-tokens", 1530)

	response := api.send("POST /chat", bobsKey, "hang")
	_, err := io.ReadFull(response.Body, make([]byte, 2*len(wordEvent)))
	noError(api.t, err)
	api.expectUsed("bob", "free-tokens", 1530+1001) // the estimate
	api.expect("429 free-streams", "POST /chat", bobsKey, "talk")
	noError(api.t, response.Body.Close())
	api.expectUsed("bob", "free-streams", 0)
	api.expectUsed("bob", "free-tokens", 1530+3) // the prompt and two words
	api.expectUsed("bob", "free-credits", 12)
}

// testMail takes bob past 80 % of his 50 credits, and to their end.
func (api *llmAPI) testMail() {
	for range 5 {
		api.expect("200", "POST /embed", bobsKey, "text")
	}
	api.expectNoMail()
	api.expect("200", "POST /embed", bobsKey, "text")
	api.expectMail("bob: You have used 42 of the 50 units of free-credits.")
	api.expect("200", "POST /embed", bobsKey, "text")
	api.expect("429 free-credits", "POST /embed", bobsKey, "text")
	api.expect("200", "GET /models", bobsKey, "")
	api.expectNoMail()
}

// testOverage changes bob's plan and a price while the application runs. He has used 47 of now 2,000 credits.
func (api *llmAPI) testOverage() {
	api.run("clients", "set", "bob", "--tier", "pro")
	api.apply(strings.Replace(api.plans, "price: 5,", "price: 1100,", 1))
	api.await("RL.POLICY.GET price-embed", "1100")
	api.expect("200", "POST /embed", bobsKey, "text")
	api.expectUsed("bob", "pro-credits", 1147)
	api.expectNoMail()
	api.expect("200", "POST /embed", bobsKey, "text")
	api.expectMail("bob: You have used 2247 of the 2000 units of pro-credits.")
	api.expect("429 pro-credits", "POST /embed", bobsKey, "text") // the overage is 500

	api.expect("200", "POST /chat", bobsKey, "long") // that of tokens is unlimited
	api.expectMail("bob: You have used 301533 of the 200000 units of pro-tokens.")
	api.expect("200", "POST /chat", bobsKey, "talk")
	api.expectNoMail()
}

// testWholeUsage checks that GET /usage also lists the quota of another endpoint, with the figures for the bill.
func (api *llmAPI) testWholeUsage() {
	type row struct {
		Policy            string
		Used, Limit, Over int64
		StartMS           int64 `json:"start_ms"`
		EndMS             int64 `json:"end_ms"`
	}
	response := api.send("GET /usage", bobsKey, "")
	defer func() { _ = response.Body.Close() }()
	var rows []row
	noError(api.t, json.NewDecoder(response.Body).Decode(&rows))
	start, end := api.anchor.UnixMilli(), api.anchor.AddDate(0, 1, 0).UnixMilli()
	for _, want := range []row{
		{"pro-credits", 2249, 2000, 249, start, end},
		{"pro-tokens", 303063, 200000, 103063, start, end},
		{"pro-streams", 0, 6, 0, 0, 0},
		{"pro-key", 5, 70, 0, 0, 0},
	} {
		if !slices.Contains(rows, want) {
			api.t.Errorf("%+v lacks %+v", rows, want)
		}
	}
}

// llmAPI is the running recipe.
type llmAPI struct {
	t      *testing.T
	addr   string
	nodes  []*harness.Node
	plans  string
	anchor time.Time // the customers' last billing date
	mails  chan string
}

// startLLMAPI starts the recipe of source, a checkout or release, with the current package.
func startLLMAPI(t *testing.T, source string) *llmAPI {
	t.Helper()
	python := inCheckout(t, ".cache/python/bin/python")
	servertest.Need(t, python, "-c", "import fastapi, httpx, redis.asyncio, uvicorn")
	api := &llmAPI{t: t, nodes: harness.BalancedNodes(t), mails: make(chan string, 100)}
	// No rate refills during the test, and no month ends. All months have the anchor's day.
	api.plans = strings.ReplaceAll(readIn(t, source, llmRecipe+"plans.yaml"), "window: 1m}", "window: 365d}")
	year, month, day := time.Now().UTC().AddDate(0, 0, -7).Date()
	api.anchor = time.Date(year, month, min(day, 28), 0, 0, 0, 0, time.UTC)
	dates := regexp.MustCompile(`\d{4}-\d\d-\d\d`)
	customers := dates.ReplaceAllString(readIn(t, source, llmRecipe+"customers.csv"), api.anchor.Format(time.DateOnly))
	api.apply(api.plans)
	api.run("clients", "import", servertest.WriteFile(t, "customers.csv", customers))
	api.await("RL.CLIENT.GET ada", "pro")
	api.await("RL.CLIENT.GET bob", "free")

	mux := http.NewServeMux()
	mux.HandleFunc("POST /v1/", mockModel)
	mux.HandleFunc("POST /mail", func(_ http.ResponseWriter, r *http.Request) {
		var mail struct{ To, Text string }
		_ = json.NewDecoder(r.Body).Decode(&mail) // expectMail shows an error
		api.mails <- mail.To + ": " + mail.Text
	})
	mock := httptest.NewServer(mux)
	t.Cleanup(mock.Close)
	p := &project{dir: filepath.Join(source, llmRecipe), env: append(os.Environ(),
		"PYTHONPATH="+inCheckout(t, "client/python"), "no_proxy=127.0.0.1", "LIMITER_TIMEOUT_MS=30000",
		"MODEL=mock", "MODEL_URL="+mock.URL+"/v1/chat/completions", "MAIL_URL="+mock.URL+"/mail",
	)}
	addrs := []string{api.nodes[0].Addr, api.nodes[1].Addr, api.nodes[2].Addr}
	api.addr = p.serve(python+" -B main.py")(t, strings.Join(addrs, ","), mock.URL)
	return api
}

// mockModel answers as the prompt says. Each prompt counts as one token.
func mockModel(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	says := func(prompt string) bool { return strings.Contains(string(body), `"`+prompt+`"`) }
	switch {
	case says("fail"):
		w.WriteHeader(http.StatusServiceUnavailable)
	case says("hang"):
		writeLine(w, wordEvent+wordEvent)
		<-r.Context().Done()
	case says("talk"):
		writeLine(w, wordEvent+`data: {"usage":{"total_tokens":1530}}`)
	case says("long"):
		writeLine(w, wordEvent+`data: {"usage":{"total_tokens":300000}}`)
	default:
		writeLine(w, `{"data":[{"embedding":[0.5]}]}`)
	}
}

func (api *llmAPI) run(args ...string) {
	api.t.Helper()
	if got := harness.Run(api.t, append(args, "--url", "http://"+api.nodes[0].AdminAddr)...); got.Exit != 0 {
		api.t.Fatalf("%s: %+v", args, got)
	}
}

func (api *llmAPI) apply(plans string) {
	api.t.Helper()
	api.run("policies", "apply", servertest.WriteFile(api.t, "plans.yaml", plans))
}

// await waits until each node's reply to a command contains want.
func (api *llmAPI) await(command, want string) {
	api.t.Helper()
	for _, node := range api.nodes {
		servertest.Eventually(api.t, command+" has "+want, func() bool {
			reply, _ := node.Try(command)
			return strings.Contains(reply, want)
		})
	}
}

// send sends a request with its path exactly as it is written, and follows no redirect.
func (api *llmAPI) send(request, authorization, body string) *http.Response {
	api.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(api.t.Context(), method, "http://"+api.addr+path, strings.NewReader(body))
	noError(api.t, err)
	r.Header.Set("Authorization", authorization)
	r.Close = true
	response, err := http.DefaultTransport.RoundTrip(r)
	noError(api.t, err)
	return response
}

// expect checks the status of a whole response. want may also name the policy that denies the request.
func (api *llmAPI) expect(want, request, authorization, body string) {
	api.t.Helper()
	response := api.send(request, authorization, body)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	noError(api.t, err)
	status, policy, _ := strings.Cut(want, " ")
	if !strings.HasPrefix(response.Status, status) || !strings.Contains(string(text), policy) {
		api.t.Fatalf("%s with %q: got %s %s, want %s", request, authorization, response.Status, text, want)
	}
}

// expectUsed waits for the used units of a policy, which a settlement may still change.
func (api *llmAPI) expectUsed(customer, policy string, used int) {
	api.t.Helper()
	row := regexp.MustCompile(fmt.Sprintf(`policy %s limit :\d+ used :%d `, policy, used))
	servertest.Eventually(api.t, fmt.Sprintf("%s has used %d of %s", customer, used, policy), func() bool {
		return row.MatchString(api.nodes[0].Do(api.t, "RL.USAGE "+customer+" ALL"))
	})
}

func (api *llmAPI) expectMail(want string) {
	api.t.Helper()
	servertest.Eventually(api.t, "a mail", func() bool { return len(api.mails) > 0 })
	if got := <-api.mails; got != want {
		api.t.Errorf("got the mail %q, want %q", got, want)
	}
}

func (api *llmAPI) expectNoMail() {
	api.t.Helper()
	servertest.Always(api.t, 200*time.Millisecond, "no mail", func() bool { return len(api.mails) == 0 })
}
