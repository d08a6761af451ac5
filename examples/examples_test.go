package examples_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// sendRequest sends an HTTP request and returns the response status and headers. The fields are
// alternating header names and values.
func sendRequest(t *testing.T, method, url string, fields ...string) (int, http.Header) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(fields); i += 2 {
		r.Header.Set(fields[i], fields[i+1])
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	return response.StatusCode, response.Header
}

func TestAPI(t *testing.T) {
	t.Parallel()
	addr := servertest.FreeAddr(t)
	app := startExample(t, "api", "-addr", addr, "-limiters", startServer(t).addr, "-timeout", testTimeout.String())
	app.waitForListener(t, addr)
	items := "http://" + addr + "/items/7"
	for _, tc := range []struct {
		key, limit string
	}{{"ada-secret", "6000"}, {"bob-secret", "60"}, {"", "60"}, {"ada", "60"}} {
		status, h := sendRequest(t, http.MethodGet, items, "X-Api-Key", tc.key)
		if status != 200 || h.Get("X-Ratelimit-Limit") != tc.limit {
			t.Errorf("%q: %d %v", tc.key, status, h)
		}
	}
	var logins []int
	for range 7 {
		status, _ := sendRequest(t, http.MethodPost, "http://"+addr+"/login")
		logins = append(logins, status)
	}
	if !slices.Equal(logins, []int{401, 401, 401, 401, 401, 429, 429}) {
		t.Errorf("logins: %v", logins)
	}
	// Sending a different unknown API key with each request must not bypass the limit.
	denied := 0
	for i := range 20 {
		if status, _ := sendRequest(t, http.MethodGet, items, "X-Api-Key", strconv.Itoa(i)); status == 429 {
			denied++
		}
	}
	if denied < 5 {
		t.Errorf("only %d of 20 requests over a burst of 10 were denied", denied)
	}

	t.Run("wrk", func(t *testing.T) { flood(t, items) })
}

// flood runs wrk at full speed and checks that the gold limit of 6,000 per minute with a burst of
// 500 holds.
func flood(t *testing.T, url string) {
	t.Helper()
	// Look for wrk on the PATH, because "wrk --version" fails even if wrk is installed.
	servertest.Need(t, "sh", "-c", "command -v wrk")
	began := time.Now()
	out, err := exec.CommandContext(t.Context(), "wrk", "-t2", "-c50", "-d2s", "-H", "X-Api-Key: ada-secret", url).CombinedOutput()
	took := time.Since(began)
	if err != nil {
		t.Fatalf("wrk: %v\n%s", err, out)
	}
	number := func(pattern string) int {
		found := regexp.MustCompile(pattern).FindSubmatch(out)
		if found == nil {
			t.Fatalf("no match for %s in the output of wrk:\n%s", pattern, out)
		}
		n, err := strconv.Atoi(string(found[1]))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	all, denied := number(`(\d+) requests in`), number(`Non-2xx or 3xx responses: (\d+)`)
	most := 500 + int(100*took.Seconds()) + 1
	if t.Logf("%d of %d requests allowed, limit %d", all-denied, all, most); all-denied > most {
		t.Errorf("%d requests passed in %s", all-denied, took)
	}
}

func TestProxy(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Seen", r.Header.Get("X-Forwarded-For"))
	}))
	defer upstream.Close()
	secrets := t.TempDir()
	for _, name := range []string{"cluster", "gateways"} {
		if err := os.WriteFile(filepath.Join(secrets, name), []byte("a secret of all the "+name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	gateways := filepath.Join(secrets, "gateways")
	node := startServer(t, "--cluster-secret-file", filepath.Join(secrets, "cluster"), "--gateway-secret-file", gateways,
		"--bootstrap-expect", "1", "--bus-addr", "127.0.0.1:0")
	redis(t, node.addr, "RL.POLICY.SET", "all", "LIMIT", "2", "WINDOW", "1h")
	sidecar := startServer(t, "--role", "gateway", "--join", node.bus, "--gateway-secret-file", gateways)
	addr := servertest.FreeAddr(t)
	app := startExample(t, "proxy", "-addr", addr, "-limiter", sidecar.addr, "-to", upstream.URL, "-trusted", "127.0.0.0/8", "-timeout", testTimeout.String())
	app.waitForListener(t, addr)
	for _, client := range []string{"192.0.2.1", "192.0.2.2"} {
		for _, want := range []int{200, 200, 429} {
			status, h := sendRequest(t, http.MethodGet, "http://"+addr+"/", "X-Forwarded-For", "9.9.9.9, "+client)
			if status != want || status == 200 && h.Get("Seen") != "9.9.9.9, "+client+", 127.0.0.1" {
				t.Errorf("%s: %d %v, want %d", client, status, h, want)
			}
		}
	}
}

// redis runs a command with redis-cli, which must succeed.
func redis(t *testing.T, addr string, args ...string) (output string) {
	t.Helper()
	servertest.Need(t, "redis-cli", "--version")
	host, port, _ := strings.Cut(addr, ":")
	out, err := exec.CommandContext(t.Context(), "redis-cli", append([]string{"-e", "-h", host, "-p", port}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("redis-cli %q: %v\n%s", args, err, out)
	}
	return string(out)
}
