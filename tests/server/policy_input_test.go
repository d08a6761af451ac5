package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestTyposAreReportedEverywhere(t *testing.T) {
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir)
	logged := func(name string) {
		t.Helper()
		if got := s.ExpectLog(t, "a policy may not work as intended"); got["policy"] != name {
			t.Errorf("logged %v, want policy %s", got, name)
		}
	}
	url, c := "http://"+s.AdminAddr, harness.Dial(t, s.Addr, nil)
	const misspelled = "policies:\n- name: p\n  limit: 1\n  window: 1m\n  endpoint: ANY /login\n  client: 'acme '\n"
	apply := harness.ServerCommand(t, "policies", "apply", "--url", url, "-")
	apply.Stdin = strings.NewReader(misspelled)
	if got := servertest.Run(t, apply); got.Exit != 0 || !strings.Contains(got.Stdout, "1 added") || !strings.Contains(got.Stderr, `did you mean "acme"?`) {
		t.Errorf("policies apply: %+v", got)
	}
	logged("p")
	logged("p")
	servertest.ExpectPut(t, url+"/v1/policies?dry_run=true", misspelled, 200, `"warnings": ["policy p (line 6): CLIENT`)
	servertest.ExpectPut(t, url+"/v1/policies/q", servertest.SavedForms(`{"limit": 900.0, "window": "1h30m", "per": "none"}`)["UTF-16LE"], 201, "use PER -")
	logged("q")
	c.Expect(t, "RL.POLICY.SET r LIMIT 1 WINDOW 1s TIER *", ":")
	logged("r")
	explained := c.Do(t, "RL.EXPLAIN acme ENDPOINT /login")
	for _, want := range []string{`did you mean "acme"?`, `use "/login" for all methods`, "use PER -", "leave TIER out"} {
		if !strings.Contains(explained, want) {
			t.Errorf("RL.EXPLAIN lacks %s: %s", want, explained)
		}
	}
	s.Stop(t)
	s = harness.StartServer(t, "--dir", dir)
	s.Log.Rewind()
	logged("p")
}

func TestCorrectedWindowShortensTheWait(t *testing.T) {
	c := harness.Dial(t, harness.StartServer(t).Addr, nil)
	expectShortWait := func(command string) {
		t.Helper()
		var allowed, capacity, remaining, wait int
		reply := c.Do(t, command)
		if _, err := fmt.Sscanf(reply, "[:%d :%d :%d :%d", &allowed, &capacity, &remaining, &wait); err != nil || wait > 1000 {
			t.Errorf("%s: got %s, want a wait of at most 1000 ms", command, reply)
		}
	}
	for _, algo := range []string{"token-bucket", "leaky-bucket", "sliding-log", "sliding-window", "fixed-window"} {
		c.Expect(t, "RL.ALLOW "+algo+" 1 1h ALGO "+algo, "[:1")
		expectShortWait("RL.ALLOW " + algo + " 1 1s ALGO " + algo)
		c.Expect(t, "RL.POLICY.SET p LIMIT 3 WINDOW 23h ALGO "+algo, ":")
		c.Expect(t, "RL.CHECK "+algo+" COST 3", "[:1")
		c.Expect(t, "RL.POLICY.SET p LIMIT 3 WINDOW 1s ALGO "+algo, ":")
		expectShortWait("RL.CHECK " + algo + " COST 3")
	}
}

func TestUnknownCommandNamesAlternative(t *testing.T) {
	c := harness.Dial(t, harness.StartServer(t).Addr, nil)
	for command, want := range map[string]string{"KEYS *": "SCAN", "SAVE": "RL.SAVE", "bgsave": "RL.SAVE", "MONITOR": "RL.TOP", "INCR k": "RL.ALLOW"} {
		if got := c.Do(t, command); !strings.HasPrefix(got, "-ERR unknown command") || !strings.Contains(got, "use "+want) {
			t.Errorf("%s: got %s, want advice to use %s", command, got, want)
		}
	}
}
