package examples_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/chromium"
)

// page calls the API whose address is in its fragment. Each of its requests needs a preflight.
const page = `<!doctype html><script>
const headers = {"Content-Type": "application/json"};
const call = (path, more) => fetch("http://" + location.hash.slice(1) + path, {credentials: "include", headers, ...more});
async function login(password, credentials) {
  const sent = credentials === "omit" ? {"Content-Type": "application/json"} : headers;
  const response = await call("/login", {method: "POST", credentials, headers: sent, body: JSON.stringify({name: "ada", password})});
  const {token} = await response.json().catch(() => ({}));
  if (token) headers.Authorization = "Bearer " + token;
  return response.status;
}
</script>`

// TestApplications uses each application from a page of another origin, in a browser.
func TestApplications(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	browser := chromium.Start(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, page) }))
	defer site.Close()
	for _, r := range applications() {
		t.Run(r.name, func(t *testing.T) {
			limiter, err := rlserver.Start(t.Context(), rlserver.Options{Addr: servertest.FreeAddr(t)})
			noError(t, err)
			t.Cleanup(func() { noError(t, limiter.Close()) })
			// Units must not return during the test.
			policies := strings.Replace(readFile(t, "recipes/limits.yaml"), "window: 1m}", "window: 365d}", 1)
			noError(t, limiter.ApplyPolicies(t.Context(), strings.NewReader(policies)))
			addr := r.start(t, limiter.Addr(), waitForLimiter, "ORIGIN="+site.URL, "PASSWORD=right")
			tab := browser.NewTab(t, 800, "light")
			tab.Call("Network.clearBrowserCookies", struct{}{}, nil)
			tab.Open(site.URL + "#" + addr)
			expect := func(want, script string) {
				t.Helper()
				var got any
				if tab.Eval(&got, "(async () => {"+script+"})()"); fmt.Sprint(got) != want {
					t.Fatalf("%s\ngot %v, want %s", script, got, want)
				}
			}

			expect("401", `return (await call("/me")).status`)
			expect("200", `return login("right", "include")`)
			expect("map[name:ada remaining:99]", `return (await call("/me")).json()`)
			for range 5 {
				expect("200", `return login("right", "omit")`)
			}
			eventually(t, "the rate has counted seven requests, and no login has failed", func() bool {
				usage := strings.Join(strings.Fields(redis(t, limiter.Addr(),
					"RL.USAGE", "127.0.0.1", "ADDRESS", "127.0.0.1", "URI", "POST /login")), " ")
				return strings.Contains(usage, "requests limit 100 used 7 ") && strings.Contains(usage, "logins limit 5 used 0 ")
			})
			expect("[5 15]", `
				const statuses = await Promise.all(Array.from({length: 20}, () => login("wrong", "omit")));
				return [401, 429].map((want) => statuses.filter((status) => status === want).length)`)
			expect("429", `return login("right", "include")`)

			const connect = `return new Promise((resolve) => Object.assign(new WebSocket("ws://" + location.hash.slice(1) + "/news"),
				{onmessage: ({data}) => resolve(data), onerror: () => resolve("refused")}))`
			if r.name == "express" {
				expect("hello", connect)
			}
			for _, client := range []string{"user:ada", "127.0.0.1"} {
				redis(t, limiter.Addr(), "RL.CHECK", client, "COST", "100", "ATMOST")
			}
			expect(`[429 true "requests";q=100;w=31536000 requests]`, `
				const denial = await call("/items");
				return [denial.status, denial.headers.get("Retry-After") > 0, denial.headers.get("RateLimit-Policy"),
					(await denial.json()).policy]`)
			expect("refused", connect)
		})
	}
}

// snippet matches a block of code whose first line names a file in examples/recipes.
var snippet = regexp.MustCompile("(?s)```\\w+ (\\w+/main\\.\\w+)\n(.*?)```")

func TestGuideQuotesTheApplications(t *testing.T) {
	var quoted []string
	for _, block := range snippet.FindAllStringSubmatch(readFile(t, "../docs/guides/python-and-node.md"), -1) {
		quoted = append(quoted, block[1])
		for part := range strings.SplitSeq(block[2], "\n\n") {
			if !strings.Contains(readFile(t, filepath.Join("recipes", block[1])), strings.TrimSpace(part)) {
				t.Errorf("%s lacks what the guide quotes:\n%s", block[1], part)
			}
		}
	}
	for _, r := range applications() {
		if !slices.Contains(quoted, r.file) {
			t.Errorf("the guide does not quote %s", r.file)
		}
	}
}
