package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// underCap returns a command that dies if its data exceeds 384 MiB. That includes what it has only reserved.
func underCap(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	servertest.Long(t)
	needTrueMemory(t)
	cmd := harness.Command(t, "sh", append([]string{"-c", `ulimit -d 393216 && exec "$0" "$@"`, harness.Binary(t)}, args...)...)
	cmd.Env = append(cmd.Env, "GOMAXPROCS=2")
	return cmd
}

func nodeUnderCap(t *testing.T) (url string) {
	t.Helper()
	cmd := underCap(t, "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json", "--max-memory", "64mb")
	return "http://" + harness.StartCommand(t, cmd).AdminAddr
}

func TestOversizedDocumentsUnderACapOnMemory(t *testing.T) {
	url, ones := nodeUnderCap(t), "["+strings.Repeat("1,", 8_000_000)+"1]"
	const tooMany = "at most 1200000 names, values and comments"
	var all sync.WaitGroup
	for _, c := range []struct{ request, body, want string }{
		{"PUT /v1/policies", ones, tooMany},
		{"PUT /v1/policies", strings.Repeat("- 1\n", 4_000_000), tooMany},
		{"PUT /v1/policies", strings.Repeat("[", 16_000_000), tooMany},
		{"PUT /v1/policies", strings.Repeat("[", 1_000_000), "exceeded max depth"},
		{"PUT /v1/policies", "- &a " + strings.Repeat("x", 1<<20) + strings.Repeat("\n- *a", 1000), "aliases may add at most"},
		{"PUT /v1/policies/p", ones, tooMany},
		{"PUT /admin/policies/acme", ones, tooMany},
		{"PUT /v1/envoy", ones[:4_000_000] + "]", tooMany},
		{"PUT /v1/restore", ones, "cannot be restored"},
		{"PATCH /v1/clients", ones[:4<<20+1], "at most 4194304 bytes"},
		{"POST /v1/block?list=l", ones, "the body must be"},
		{"POST /v1/unblock?client=c", ones[:4000], "at most 1024 bytes"},
	} {
		all.Go(func() {
			method, path, _ := strings.Cut(c.request, " ")
			r, _ := http.NewRequestWithContext(t.Context(), method, url+path, strings.NewReader(c.body))
			r.Header.Set("Content-Type", "application/json")
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Errorf("%s: %v", c.request, err)
				return
			}
			defer response.Body.Close()
			if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), c.want) {
				t.Errorf("%s: got %.300s, want %s", c.request, text, c.want)
			}
		})
	}
	all.Wait()
	http.DefaultClient.CloseIdleConnections()
	for _, c := range []struct{ subject, text, want string }{
		{"policies", ones, "line 1: a document may have " + tooMany},
		{"envoy", ones[:4_000_000] + "]", tooMany},
		{"envoy", "apiVersion: " + ones, "longer than 4194304 bytes"},
	} {
		output, _ := underCap(t, c.subject, "check", fileWith(t, "big.yaml", c.text)).CombinedOutput()
		if !strings.Contains(string(output), c.want) {
			t.Errorf("%s check: got %.300s, want %s", c.subject, output, c.want)
		}
	}
}

func TestTenThousandPoliciesUnderACapOnMemory(t *testing.T) {
	url := nodeUnderCap(t)
	var text strings.Builder
	text.WriteString("policies:\n")
	for i := range 5000 {
		fmt.Fprintf(&text, "- {name: rate-%d, endpoint: /r%[1]d/*, limit: 100, window: 1m}\n", i)
		fmt.Fprintf(&text, "- {name: quota-%d, client: c%[1]d, limit: 100, window: 1mo, algo: fixed-window}\n", i)
	}
	file := fileWith(t, "policies.yaml", text.String())
	for _, args := range [][]string{{"policies", "check", file}, {"policies", "apply", file, "--url", url}} {
		output, err := underCap(t, args...).CombinedOutput()
		if err != nil || !strings.Contains(string(output), "10000") {
			t.Errorf("%s: %v: %s", args[1], err, output[max(len(output)-300, 0):])
		}
	}
}

// needTrueMemory ends a test that could not cap or measure the memory of a process.
func needTrueMemory(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		servertest.Missing(t, "Linux, for /proc and ulimit -d")
	}
	if harness.Race() {
		t.Skip("*** SKIPPED: the race detector multiplies the memory")
	}
}
