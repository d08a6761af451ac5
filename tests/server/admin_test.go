package server_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// strangeKeys maps unusual keys to the text that the status page must show for them.
func strangeKeys() map[string]string {
	return map[string]string{
		"user:42":                         "user:42",
		"line\nbreak":                     `line\nbreak`,
		"say \"it's\"":                    "say &#34;it&#39;s&#34;",
		"nul\x00":                         `nul\x00`,
		"<b>bold</b>":                     "&lt;b&gt;bold&lt;/b&gt;",
		"{tag}:a|b":                       "{tag}:a|b",
		strings.Repeat("\xff", 512):       strings.Repeat(`\xff`, 512),
		"\r\nrlserver_forged_total 1\r\n": `\r\nrlserver_forged_total 1\r\n`,
	}
}

// decide requests one unit for key with a limit of 1 per minute, and returns the reply.
func decide(t *testing.T, c *harness.Client, key string) string {
	t.Helper()
	if _, err := fmt.Fprintf(c, "*4\r\n$8\r\nRL.ALLOW\r\n$%d\r\n%s\r\n$1\r\n1\r\n$2\r\n1m\r\n", len(key), key); err != nil {
		t.Fatal(err)
	}
	reply, err := c.Reply()
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

// TestAdminServer checks that decisions appear on the status page and in the metrics. Key names must
// not create metric series, and the page must escape them so that they cannot inject HTML.
func TestAdminServer(t *testing.T) {
	s := harness.StartServer(t)
	url := "http://" + s.AdminAddr
	series := func() (names []string) {
		_, body := servertest.HTTPGet(t, url+"/metrics", "", "")
		for line := range strings.Lines(body) {
			if name, _, found := strings.Cut(line, " "); found && strings.HasPrefix(name, "rlserver_") {
				names = append(names, name)
			}
		}
		return names
	}
	before := series()
	c := harness.Dial(t, s.Addr, nil)
	for key := range strangeKeys() {
		decide(t, c, key) // allowed
		decide(t, c, key) // denied
	}
	if after := series(); !slices.Equal(before, after) {
		t.Errorf("keys made series: before\n%q, after\n%q", before, after)
	}
	n := len(strangeKeys())
	_, metrics := servertest.HTTPGet(t, url+"/metrics", "", "")
	for _, want := range []string{
		fmt.Sprintf(`rlserver_decisions_total{algorithm="token-bucket",outcome="allowed"} %d`, n),
		fmt.Sprintf(`rlserver_decisions_total{algorithm="token-bucket",outcome="denied"} %d`, n),
		fmt.Sprintf(`rlserver_decision_duration_seconds_count %d`, 2*n),
		fmt.Sprintf(`rlserver_commands_total{command="rl.allow"} %d`, 2*n),
		fmt.Sprintf(`rlserver_keys %d`, n),
		`rlserver_connections 1`,
		`rlserver_connections_accepted_total 1`,
		`rlserver_connections_closed_total{reason="peer"} 0`,
		`rlserver_ready 1`,
		`rlserver_slots_owned 16384`,
		`rlserver_memory_limit_bytes 1.073741824e+09`,
		`rlserver_build_info{go_version="`,
	} {
		if !strings.Contains(metrics, "\n"+want) {
			t.Errorf("the metrics have no line %s", want)
		}
	}
	for _, view := range []string{"/", "/clients"} { // the most denied, and the busiest
		_, page := servertest.HTTPGet(t, url+view, "", "")
		for key, want := range strangeKeys() {
			if strings.Count(page, ">"+want+"</bdi>") != 1 {
				t.Errorf("%s does not show %q once as %s", view, key, want)
			}
		}
	}
	for path, want := range map[string]int{"/healthz": http.StatusOK, "/readyz": http.StatusOK, "/debug/pprof/heap": http.StatusOK} {
		if status, body := servertest.HTTPGet(t, url+path, "", ""); status != want {
			t.Errorf("%s: status %d %q", path, status, body)
		}
	}
	c.Expect(t, "RL.POLICY.SET p LIMIT 5 WINDOW 1h", ":")
	c.Expect(t, "RL.CHECK somebody", "[:1 :5 :4 ")
	if _, metrics := servertest.HTTPGet(t, url+"/metrics", "", ""); !strings.Contains(metrics, fmt.Sprintf("\nrlserver_keys %d\n", n+1)) {
		t.Error("a policy's key is not counted among those held")
	}
}

// TestMetricsAreExported checks that the server exports every metric in docs/reference/metrics.md, except
// those that need a second node.
func TestMetricsAreExported(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	s := startForProxies(t, servertest.NewAuthority(t, "metrics").Files(t).Flags(false)...)
	s.NewCaller(t, "grpc", nil).Expect(t, http.StatusOK) // replies and answers appear only after a call
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "RL.ALLOW", "-ERR") // the error metric appears only after an error
	c.Expect(t, "RL.POLICY.SET p LIMIT 5 WINDOW 1h", ":")
	c.Expect(t, "RL.CHECK somebody", "[:1 ") // a policy's metrics appear only after it has decided
	_, body := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "", "")
	names := regexp.MustCompile("(?m)^- `(rlserver_[a-z_]+)[`{]").FindAllStringSubmatch(string(page), -1)
	others := []string{ // exported only in a cluster of several nodes, or while something is wrong
		"rlserver_replica_lag_seconds", "rlserver_lease_margin_seconds", "rlserver_slots_awaiting_counts",
		"rlserver_zone_slots_with_both_copies", "rlserver_zone_holds_majority", "rlserver_member_late", "rlserver_member_auto_drained",
		"rlserver_unfit",
	}
	for _, name := range names {
		if !slices.Contains(others, name[1]) && !strings.Contains(body, "# TYPE "+name[1]+" ") {
			t.Errorf("%s is not exported", name[1])
		}
	}
	if len(names) < 20 {
		t.Errorf("only %d metrics on the page", len(names))
	}
}

// TestDefaultAdminAddressInUse checks that a node runs without its admin HTTP server if the default
// address is in use. An explicit address must be free; see TestAddressInUse.
func TestDefaultAdminAddressInUse(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:8379")
	switch {
	case err == nil:
		defer ln.Close()
	case !errors.Is(err, syscall.EADDRINUSE):
		t.Fatal(err)
	}
	s := harness.StartCommand(t, harness.ServerCommand(t, "--addr", "127.0.0.1:0", "--log-format", "json"))
	if s.AdminAddr != "off" {
		t.Errorf("HTTP is served at %s", s.AdminAddr)
	}
	harness.Dial(t, s.Addr, nil).Expect(t, "PING", "+PONG")
	if !strings.Contains(s.Log.String(), "no status page and no metrics") {
		t.Errorf("the warning is missing:\n%s", s.Log)
	}
}
