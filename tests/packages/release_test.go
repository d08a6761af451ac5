package packages_test

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// This file runs the examples, the recipes and the manual of the last release with the current packages and server.

// lastRelease returns the folder with the source of the last release.
func lastRelease(t *testing.T) string {
	t.Helper()
	dir, err := servertest.RunOnce(inCheckout(t, "."), "scripts/last-release")
	noError(t, err)
	return dir
}

// exampleOptions gives the examples of the package client their server.
const exampleOptions = `package client_test

import (
	"os"
	"time"
)

func init() {
	options.Addrs = []string{os.Getenv("RLSERVER")}
	options.Timeout = time.Minute
}
`

// TestGoOfTheLastRelease builds the release's programs, and runs the examples of its packages.
func TestGoOfTheLastRelease(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	release, p := lastRelease(t), &project{dir: t.TempDir()}
	examples := os.DirFS(filepath.Join(release, "examples"))
	noError(t, fs.WalkDir(examples, ".", func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			p.write(t, name, readIn(t, release, "examples/"+name))
		}
		return err
	}))
	for _, name := range []string{"example_test.go", "client/example_test.go", "limit/example_test.go"} {
		p.write(t, "packages/"+name, readIn(t, release, name))
	}
	p.write(t, "packages/client/options_test.go", exampleOptions)
	p.write(t, "go.mod", strings.Replace(read(t, "examples/go.mod"), "=> ..", "=> "+inCheckout(t, "."), 1))
	p.write(t, "go.sum", read(t, "examples/go.sum"))
	p.run(t, "go", "build", "./...")
	p.run(t, "env", "RLSERVER="+startBareServer(t).Addr(), "go", "test", "-vet=off", "./packages/...")
}

func testPythonRelease(t *testing.T, p *project, python string) {
	t.Helper()
	release := lastRelease(t)
	inParallel(t, "manual", func(t *testing.T) { p.runManual(t, release, "python", python, "-c") })
	inParallel(t, "worker", func(t *testing.T) {
		p.runWorker(t, workerOf(t, "python")+"import sys; call(sys.argv[1])", python, "-c")
	})
	for name, script := range map[string]string{
		"fastapi": "python -m uvicorn --port $PORT --no-access-log main:app",
		"flask":   "python -m flask --app main run --port $PORT",
		"django":  "python main.py runserver --noreload $PORT",
	} {
		inParallel(t, name, func(t *testing.T) { p.oldRecipe(t, name).testRecipe(t, script) })
	}
}

func testNodeRelease(t *testing.T, p *project) {
	t.Helper()
	release, node := lastRelease(t), []string{"node", "--input-type=module", "-e"}
	inParallel(t, "manual", func(t *testing.T) { p.runManual(t, release, "js", node...) })
	inParallel(t, "worker", func(t *testing.T) {
		p.runWorker(t, workerOf(t, "js")+"await call(process.argv[1]);", node...)
	})
	for _, name := range []string{"express", "fastify"} {
		inParallel(t, name, func(t *testing.T) {
			// The recipe gets the dependencies of the current one, but finds rlserver in p.
			modules := inCheckout(t, "examples/recipes/"+name+"/node_modules")
			entries, err := os.ReadDir(modules)
			if err != nil {
				servertest.Missing(t, "npm ci in examples/recipes/%s: %v", name, err)
			}
			recipe := p.oldRecipe(t, name)
			links := filepath.Join(recipe.dir, "node_modules")
			noError(t, os.Mkdir(links, 0o750))
			for _, entry := range entries {
				if entry.Name() != "rlserver" {
					noError(t, os.Symlink(filepath.Join(modules, entry.Name()), filepath.Join(links, entry.Name())))
				}
			}
			recipe.testRecipe(t, "node main.mjs")
		})
	}
}

// oldRecipe returns a project below p that has the packages of p, and a recipe of the release.
func (p *project) oldRecipe(t *testing.T, name string) *project {
	t.Helper()
	dir := filepath.Join(p.dir, ".release", name) // pytest skips a dot folder
	noError(t, os.CopyFS(dir, os.DirFS(filepath.Join(lastRelease(t), "examples/recipes", name))))
	return &project{dir: dir, env: p.env}
}

// testRecipe checks that the recipe's login counts five failures, under the policies of the release.
func (p *project) testRecipe(t *testing.T, script string) {
	t.Helper()
	server := startBareServer(t)
	policies := readIn(t, lastRelease(t), "examples/recipes/limits.yaml")
	noError(t, server.ApplyPolicies(t.Context(), strings.NewReader(policies)))
	site := "http://" + p.serve("env LIMITER_TIMEOUT_MS=30000 "+script)(t, server.Addr(), "")
	expect := func(want int, method, path, body string) {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), method, site+path, strings.NewReader(body))
		noError(t, err)
		request.Header.Set("Content-Type", "application/json")
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		noError(t, err)
		noError(t, response.Body.Close())
		if response.StatusCode != want || response.Header.Get("RateLimit-Policy") == "" {
			t.Errorf("%s %s: got %d %v, want %d", method, path, response.StatusCode, response.Header, want)
		}
	}
	const guess = `{"name": "ada", "password": "wrong"}`
	for range 5 {
		expect(http.StatusUnauthorized, http.MethodPost, "/login", guess)
	}
	expect(http.StatusTooManyRequests, http.MethodPost, "/login", guess)
	expect(http.StatusOK, http.MethodGet, "/items", "")
}

// workerOf returns the code of the release's guide for workers.
func workerOf(t *testing.T, language string) string {
	t.Helper()
	return codeIn(readIn(t, lastRelease(t), "docs/guides/workers.md"), language)
}

// runWorker runs a program that gets the URL of an upstream, which refuses the first call.
func (p *project) runWorker(t *testing.T, program string, command ...string) {
	t.Helper()
	var calls atomic.Int64
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) == 1 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer upstream.Close()
	p.output(t, append(command, connectedTo(startBareServer(t), program), upstream.URL)...)
	if calls.Load() != 2 {
		t.Errorf("the upstream got %d calls, want 2", calls.Load())
	}
}
