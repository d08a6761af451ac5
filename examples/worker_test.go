package examples_test

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	workerInterval = 100 * time.Millisecond // the workers' limit is ten calls per second, with a burst of one
	longRefusals   = 2
)

// strictAPI holds the first call of each caller until all have arrived. At that moment nobody has an
// unused permit, so no delay can break a bound that counts from it. The API answers these calls with
// "Retry-After: 0", the next longRefusals with "Retry-After: 1", and all others with 200.
type strictAPI struct {
	arrived chan struct{}

	mu      sync.Mutex
	missing int // callers that have not arrived
	began   time.Time
	calls   []time.Duration // since began
}

func (a *strictAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	retryAfter := a.record()
	select {
	case <-a.arrived:
	case <-r.Context().Done():
	}
	if retryAfter != "" {
		w.Header().Set("Retry-After", retryAfter)
		w.WriteHeader(http.StatusTooManyRequests)
	}
}

func (a *strictAPI) record() (retryAfter string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.missing > 0 {
		a.missing--
		if a.missing == 0 {
			a.began = time.Now()
			close(a.arrived)
		}
		return "0"
	}
	a.calls = append(a.calls, time.Since(a.began))
	if len(a.calls) <= longRefusals {
		return "1"
	}
	return ""
}

// checkWorkers runs commands, which get the API's URL. Together they do jobs calls, callers of them at a time.
func checkWorkers(t *testing.T, callers, jobs int, commands ...[]string) {
	t.Helper()
	api := &strictAPI{arrived: make(chan struct{}), missing: callers}
	site := httptest.NewServer(api)
	t.Cleanup(site.Close)
	env := []string{"PYTHONPATH=../../../client/python", "no_proxy=127.0.0.1"}
	ended := make(chan *exec.Cmd, len(commands))
	for _, command := range commands {
		worker := start(t, "recipes/express", env, append(command, site.URL)...) // Node.js finds the package there
		go func() {
			<-worker.exited
			ended <- worker.cmd
		}()
	}
	for range commands {
		if cmd := <-ended; !cmd.ProcessState.Success() {
			t.Fatalf("%s: %s", cmd.Path, cmd.ProcessState)
		}
	}
	site.Close()
	if len(api.calls) != jobs+longRefusals {
		t.Fatalf("%d calls, want %d", len(api.calls), jobs+longRefusals)
	}
	for earlier, at := range api.calls {
		earliest := time.Duration(earlier) * workerInterval
		if earlier == len(api.calls)-1 {
			earliest += time.Second // a whole pause has passed, in which no worker earned a permit
		}
		if at < earliest {
			t.Errorf("call %d came after %s, want at least %s", earlier+1, at, earliest)
		}
	}
}

// goWorker returns the command for four jobs, which run at the same time.
func goWorker(limiter string) []string {
	return []string{filepath.Join(bin, "worker"), "-limiter", limiter, "-jobs", "4"}
}

func TestWorker(t *testing.T) {
	t.Parallel()
	limiter := startServer(t).addr
	checkWorkers(t, 8, 8, goWorker(limiter), goWorker(limiter))
}

// TestWorkersOfTheGuide runs the guide's code in five processes.
func TestWorkersOfTheGuide(t *testing.T) {
	servertest.Long(t)
	servertest.Need(t, "../.cache/python/bin/python", "-c", "import redis")
	servertest.Need(t, "node", "-e", "require('./recipes/express/node_modules/rlserver')")
	t.Parallel()
	limiter := startServer(t).addr
	// code returns the guide's block in a language. Its limiter gets options.
	code := func(language, options string) string {
		_, rest, _ := strings.Cut(readFile(t, "../docs/guides/workers.md"), "```"+language+"\n")
		block, _, found := strings.Cut(rest, "```")
		if !found {
			t.Fatalf("the guide has no code in %s", language)
		}
		return strings.Replace(block, `"127.0.0.1:7379"`, strconv.Quote(limiter)+", "+options, 1)
	}
	if !strings.Contains(readFile(t, "worker/main.go"), code("go", "")) {
		t.Error("worker/main.go lacks what the guide quotes")
	}
	python := []string{
		condaPython, "-B", "-c",
		code("python", "timeout=30") + "import sys\nfor _ in range(2): call(sys.argv[1])",
	}
	node := []string{
		"node", "--input-type=module", "-e",
		code("js", "{ timeoutMs: 30000 }") + "for (const _ of [1, 2]) await call(process.argv[1]);",
	}
	checkWorkers(t, 8, 12, goWorker(limiter), python, python, node, node)
}
