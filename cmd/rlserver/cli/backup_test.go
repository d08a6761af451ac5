package cli

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
	"github.com/rlserver/rlserver/snapshot/backup"
)

// runAgainst runs a subcommand on a terminal, against a server that answers with handle.
func runAgainst(t *testing.T, handle http.HandlerFunc, args ...string) outcome {
	t.Helper()
	server := httptest.NewServer(handle)
	defer server.Close()
	var stdout, stderr strings.Builder
	noEnv := func(string) (string, bool) { return "", false }
	code := Run(t.Context(), append(args, "--url", server.URL), Process{
		LookupEnv: noEnv, Stdout: &stdout, Stderr: &stderr, isTerminal: func(stream any) bool { return stream == &stderr },
	})
	return outcome{code, stdout.String(), stderr.String()}
}

// sendDomain responds with the beginning of a backup, and then calls end.
func sendDomain(end func(*backup.Writer, *http.Request)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", backup.MediaType)
		file := backup.NewWriter(w, backup.Header{})
		file.Replicated(&policy.View{}, envoyconfig.NewSet([]*envoyconfig.Domain{{Name: "edge", Text: "domain: edge\n"}}))
		_ = http.NewResponseController(w).Flush()
		end(file, r)
	}
}

func TestFailedBackupLeavesNoFile(t *testing.T) {
	for _, c := range []struct {
		want, timeout string
		end           func(*backup.Writer, *http.Request)
	}{
		{"slot 7 cannot be read \n", "1m", func(w *backup.Writer, _ *http.Request) { w.Fail(errors.New("slot 7 cannot be read\x1b")) }},
		{"the backup is incomplete", "1m", func(*backup.Writer, *http.Request) {}},
		{"unexpected EOF", "1m", func(*backup.Writer, *http.Request) { panic(http.ErrAbortHandler) }},
		{"no answer within 50ms", "50ms", func(_ *backup.Writer, r *http.Request) { <-r.Context().Done() }},
	} {
		dir := t.TempDir()
		runAgainst(t, sendDomain(c.end), "backup", filepath.Join(dir, "file"), "--timeout", c.timeout).expect(t, 1, "", c.want)
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("%s: the directory has %v", c.want, left)
		}
	}
}

func TestProgressAndInterruptedRestore(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	complete := sendDomain(func(w *backup.Writer, _ *http.Request) { _ = w.End() })
	for range 2 { // the second replaces the first
		runAgainst(t, complete, "backup", file).expect(t, 0, "1 domain, 0 clients", "\r\x1b[Ksaving: 0 clients, 0 buckets")
	}
	// The first request has no part. A change whose outcome is unknown is repeated.
	for _, c := range []struct {
		statuses []int
		code     int
		stderr   string
	}{
		{[]int{409}, 1, "Nothing was changed"},
		{[]int{200, 504, 400}, 2, "stopped halfway"},
		{[]int{200, 504, 200}, 0, "retrying"},
	} {
		got := runAgainst(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(c.statuses[0])
			c.statuses = c.statuses[1:]
			_, _ = io.WriteString(w, "{}")
		}, "restore", file)
		if got.code != c.code || !strings.Contains(got.stderr, c.stderr) || !strings.Contains(got.stderr, "checking: ") {
			t.Errorf("got %+v, want %d and %q", got, c.code, c.stderr)
		}
	}
}
