package examples_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// recipe describes how to run one of the applications in examples/recipes.
type recipe struct {
	name    string
	file    string   // source file, relative to examples/recipes
	probe   []string // command that succeeds if all dependencies are installed
	install string   // Debian packages that provide the dependencies
	command []string // starts the application, in the directory of file

	sendsKey bool // it sends the API key instead of the customer's name
	packaged bool // it uses a package of rlserver, which reserves each request and repeats denials
}

// condaPython is the Python interpreter that scripts/install-test-deps installs. The
// path is relative to a recipe's folder.
const condaPython = "../../../.cache/python/bin/python"

const (
	runPython = "PYTHONPATH=../../../client/python exec " + condaPython + " -B"
	uvicorn   = runPython + ` -m uvicorn --log-level warning --port "$PORT" main:app`
)

// applications returns the recipes that use a package of rlserver, and have a login.
func applications() []recipe {
	python := func(name, modules, script string) recipe {
		return recipe{
			name: name, file: name + "/main.py", sendsKey: true, packaged: true,
			probe:   []string{condaPython, "-c", "import " + modules},
			install: "(no package: the script needs micromamba)",
			command: []string{"sh", "-c", script},
		}
	}
	node := func(name string) recipe {
		return recipe{
			name: name, file: name + "/main.mjs", sendsKey: true, packaged: true,
			probe:   []string{"node", "--input-type=module", "-e", "await import('" + name + "'); await import('rlserver')"},
			install: "nodejs npm; then npm ci in examples/recipes/" + name,
			command: []string{"node", "main.mjs"},
		}
	}
	return []recipe{
		node("express"),
		node("fastify"),
		python("fastapi", "fastapi, redis.asyncio, uvicorn", uvicorn),
		python("flask", "flask_cors", runPython+` -m flask --app main run --port "$PORT"`),
		python("django", "corsheaders", runPython+` main.py runserver --noreload "$PORT"`),
	}
}

func recipes() []recipe {
	return append([]recipe{
		{
			name: "rails", file: "rails/config.ru", sendsKey: true,
			probe:   []string{"ruby", "-e", `require "action_controller/railtie"; require "redis"; require "puma"`},
			install: "ruby-rails ruby-redis puma",
			command: []string{"sh", "-c", `exec puma --quiet --bind "tcp://127.0.0.1:$PORT"`},
		},
		{
			name: "php", file: "php/index.php", sendsKey: true,
			probe:   []string{"php", "--ri", "redis"},
			install: "php-cli php-redis",
			command: []string{"sh", "-c", `exec php -S "127.0.0.1:$PORT" index.php`},
		},
		{
			// Without the pool, phpredis does not check a connection before reusing it.
			name: "php without pooling", file: "php/index.php", sendsKey: true,
			probe:   []string{"php", "--ri", "redis"},
			install: "php-cli php-redis",
			command: []string{"sh", "-c", `exec php -d redis.pconnect.pooling_enabled=0 -S "127.0.0.1:$PORT" index.php`},
		},
		{
			name: "nginx", file: "nginx/nginx.conf", sendsKey: true,
			probe:   []string{"sh", "-c", "nginx -v && test -e /usr/share/nginx/modules-available/mod-http-lua.conf && test -e /usr/share/lua/5.1/nginx/redis.lua"},
			install: "nginx-light libnginx-mod-http-lua lua-nginx-redis",
		},
		springRecipe(),
	}, applications()...)
}

// waitForLimiter keeps a recipe from failing open, so that each request is sent once and must get the right
// answer. TestRecipesChargeOnce has the default timeout.
const waitForLimiter = "LIMITER_TIMEOUT_MS=30000"

// expectStatus sends a GET request, checks its status, and returns the headers.
func expectStatus(t *testing.T, want int, url string, fields ...string) http.Header {
	t.Helper()
	status, header := sendRequest(t, http.MethodGet, url, fields...)
	if status != want {
		t.Errorf("%.80s with %.80q: status %d, want %d", url, fields, status, want)
	}
	return header
}

// TestRecipes checks that each application denies requests over the limit, and allows requests
// while rlserver is down.
func TestRecipes(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	for _, r := range recipes() {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			limiter := startServer(t)
			redis(t, limiter.addr, "RL.POLICY.SET", "all", "LIMIT", "3", "WINDOW", "1h")
			addCustomers(t, limiter.addr)
			addr := r.start(t, limiter.addr, waitForLimiter)

			items := "http://" + addr + "/items"
			for _, key := range []string{"ada-secret", "bob-secret", ""} {
				for range 3 {
					expectStatus(t, http.StatusOK, items, "X-Api-Key", key)
				}
				denial := expectStatus(t, http.StatusTooManyRequests, items, "X-Api-Key", key)
				if seconds, err := strconv.Atoi(denial.Get("Retry-After")); err != nil || seconds < 1 || seconds > 3600 {
					t.Errorf("%s: the denial has %v", key, denial)
				}
			}
			// An unknown or oversized API key, or an oversized path, must not bypass the
			// limit of the client's address.
			for what, sent := range map[string][2]string{
				"an invented key": {"", "eve"},
				"a long key":      {"", strings.Repeat("k", 1000)},
				"a long path":     {"/" + strings.Repeat("p", 3000), ""},
				"escaped dots":    {"/%2e%2e/items", ""},
			} {
				status, _ := sendRequest(t, http.MethodGet, items+sent[0], "X-Api-Key", sent[1])
				refused := status == http.StatusBadRequest || status == http.StatusRequestURITooLong
				if status != http.StatusTooManyRequests && (!refused || sent[0] == "") {
					t.Errorf("%s: status %d, want a denial", what, status)
				}
			}
			checkQueries(t, limiter.addr, items)
			r.checkSpellings(t, limiter.addr, addr)
			// Only the plain spelling of a path gets its exemption.
			redis(t, limiter.addr, "RL.POLICY.SET", "items", "EXEMPT", "ENDPOINT", "GET /items")
			for path, want := range map[string]int{
				"/items":          http.StatusOK,
				"//items":         http.StatusTooManyRequests,
				"/admin/../items": http.StatusTooManyRequests,
			} {
				if path == "//items" && (r.name == "flask" || r.name == "django") {
					want = http.StatusOK // Python's http.server hands it to the application as /items
				}
				expectStatus(t, want, "http://"+addr+path, "X-Api-Key", "ada-secret")
			}
			redis(t, limiter.addr, "RL.POLICY.DEL", "items")
			expectStatus(t, http.StatusTooManyRequests, items, "X-Api-Key", "ada-secret")
			limiter.kill()
			outage := http.StatusOK
			if r.packaged {
				outage = http.StatusTooManyRequests // ada has just been denied
			}
			expectStatus(t, outage, items, "X-Api-Key", "ada-secret")
			expectStatus(t, http.StatusOK, items, "X-Api-Key", "carol-secret")
		})
	}
}

// checkQueries checks that policies see the query, and that a long one does not pass. The address has
// used up its limit.
func checkQueries(t *testing.T, limiter, items string) {
	t.Helper()
	expectStatus(t, http.StatusTooManyRequests, items+"?q=a&q=b")
	redis(t, limiter, "RL.POLICY.SET", "search", "LIMIT", "1", "WINDOW", "1h", "PER", "query.q", "PRIORITY", "1")
	expectStatus(t, http.StatusOK, items+"?q=a")
	expectStatus(t, http.StatusOK, items+"?q=b")
	expectStatus(t, http.StatusTooManyRequests, items+"?page=2&q=%61")
	expectStatus(t, http.StatusBadRequest, items+"?q=c&q=d")
	status, _ := sendRequest(t, http.MethodGet, items+"?x="+strings.Repeat("x", 9000)+"&q=a")
	if status != http.StatusBadRequest && status != http.StatusRequestURITooLong {
		t.Errorf("a long query: status %d", status)
	}
	redis(t, limiter, "RL.POLICY.DEL", "search")
}

// checkSpellings checks that no spelling of a path or a key avoids a block.
func (r recipe) checkSpellings(t *testing.T, limiter, addr string) {
	t.Helper()
	if !r.sendsKey {
		return
	}
	redis(t, limiter, "RL.POLICY.SET", "closed", "LIMIT", "0", "ENDPOINT", "/closed/*", "SCOPE", "blocks")
	redis(t, limiter, "RL.POLICY.SET", "mallory", "LIMIT", "0", "CLIENT", "mallory", "SCOPE", "blocks")
	redis(t, limiter, "RL.POLICY.SET", "open", "EXEMPT")
	redis(t, limiter, "RL.CLIENT.SET", "mallory", "APIKEY", "mallory-secret")
	for _, c := range []struct {
		path, key string
		want      int
	}{
		{"/items", "", http.StatusOK},
		{"/closed/..", "", http.StatusTooManyRequests},
		{"/closed/", "", http.StatusTooManyRequests},
		{"/closed%0A/a", "", http.StatusTooManyRequests},
		{"/items", "Token mallory-secret\xa0", http.StatusTooManyRequests},
		{"/items", "ada-secret bob-secret", http.StatusBadRequest},
	} {
		expectStatus(t, c.want, "http://"+addr+c.path, "X-Api-Key", c.key)
	}
	redis(t, limiter, "RL.POLICY.DEL", "open")
}

// addCustomers creates the records for the recipes that let rlserver look up API keys.
func addCustomers(t *testing.T, limiter string) {
	t.Helper()
	for _, name := range []string{"ada", "bob"} {
		redis(t, limiter, "RL.CLIENT.SET", name, "APIKEY", name+"-secret")
	}
}

// start runs the application with the rlserver at limiter, and returns its address.
func (r recipe) start(t *testing.T, limiter string, env ...string) string {
	t.Helper()
	folder := filepath.Join("recipes", filepath.Dir(r.file))
	if _, err := servertest.RunOnce(folder, r.probe...); err != nil {
		t.Log(err)
		servertest.Missing(t, "%s, from %s", r.name, r.install)
	}
	addr := servertest.FreeAddr(t)
	var app process
	if r.command == nil {
		app = startNginx(t, folder, addr, limiter, slices.Contains(env, waitForLimiter))
	} else {
		_, port, _ := strings.Cut(addr, ":")
		app = start(t, folder, append(env, "PORT="+port, "TMPDIR="+t.TempDir(), "RLSERVER="+limiter), r.command...)
	}
	app.waitForListener(t, addr)
	return addr
}

// startNginx runs the nginx recipe with its addresses replaced by those of the test.
func startNginx(t *testing.T, folder, addr, limiter string, waits bool) process {
	t.Helper()
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	conf := readFile(t, filepath.Join(folder, "nginx.conf"))
	_, port, _ := strings.Cut(limiter, ":")
	for old, replacement := range map[string]string{
		"127.0.0.1:8080": addr, "http://127.0.0.1:9000": upstream.URL, `"127.0.0.1", 7379`: `"127.0.0.1", ` + port,
		// Adapt the OpenResty configuration to Debian's module names and paths.
		`require("resty.redis")`: `require("nginx.redis")`,
		"events {}":              "load_module /usr/lib/nginx/modules/ndk_http_module.so;\nload_module /usr/lib/nginx/modules/ngx_http_lua_module.so;\npid nginx.pid;\nevents {}",
	} {
		if !strings.Contains(conf, old) {
			t.Fatalf("nginx.conf has no %s", old)
		}
		conf = strings.ReplaceAll(conf, old, replacement)
	}
	if waits {
		conf = strings.Replace(conf, "set_timeout(200)", "set_timeout(30000)", 1)
	}
	dir := t.TempDir()
	// Make the directory readable for the nginx workers, which run as a different user.
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(conf), 0o644); err != nil {
		t.Fatal(err)
	}
	return start(t, dir, nil, "nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr", "-g", "daemon off;")
}

// recipeLink matches a Markdown link from docs/guides/recipes to a file in examples/recipes.
var recipeLink = regexp.MustCompile(`\]\(\.\./\.\./\.\./examples/recipes/([^)]+)\)`)

// TestPages checks that docs/guides/recipes links to every recipe, and that the linked files exist.
func TestPages(t *testing.T) {
	pages, err := filepath.Glob("../docs/guides/recipes/*.md")
	if err != nil {
		t.Fatal(err)
	}
	var linked []string
	for _, page := range pages {
		for _, link := range recipeLink.FindAllStringSubmatch(readFile(t, page), -1) {
			linked = append(linked, link[1])
			if _, err := os.Stat(filepath.Join("recipes", link[1])); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
	for _, r := range slices.Concat(recipes(), llmGateways()) {
		if !slices.Contains(linked, r.file) {
			t.Errorf("no page of docs/guides/recipes links to %s", r.file)
		}
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
