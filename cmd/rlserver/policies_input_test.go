package main

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

const misspelled = "policies:\n- name: p\n  limit: 1\n  window: 1m\n  endpoint: ANY /login\n  client: 'acme '\n"

// expectPut sends a body and checks the status and a part of the reply.
func expectPut(t *testing.T, url, body string, status int, want string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	reply, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	if got, err := io.ReadAll(reply.Body); err != nil || reply.StatusCode != status || !strings.Contains(string(got), want) {
		t.Errorf("PUT %s: got %d %s, %v; want %d %s", url, reply.StatusCode, got, err, status, want)
	}
}

func TestPoliciesCheck(t *testing.T) {
	const long = "policies: [{name: a, limit: 200000, window: 1s, algo: sliding-log}]"
	runPolicyWords(t, nil, "", "check", written(t, "p.yaml", misspelled)).expect(t, 0, "is ok (policies: 1)", "p.yaml: policy p (line 5): ENDPOINT")
	runPolicyWords(t, nil, document("a 1", "b 0"), "check", "-").expect(t, 1, "", "standard input: policies[1] (line 3): limit must be")
	runPolicyWords(t, nil, document("a 1", "b 1"), "check", "-").expect(t, 0, "is ok", "policy b: policy a matches the same requests")
	runPolicyWords(t, nil, long, "check", "-").expect(t, 1, "", "must be at most 100000")
	runPolicyWords(t, nil, long, "check", "--max-log", "200000", "-").expect(t, 0, "is ok", "")
}

func TestMistakesDeleteNoPolicy(t *testing.T) {
	h := hostPolicies(t, nil, nil)
	h.run(t, document("a 1"), "apply", "-").expect(t, 0, "1 added", "")
	const commented = "policies:\n#  - name: a\n"
	h.run(t, commented, "apply", "-").expect(t, 1, "", "`policies: []` deletes all")
	expectPut(t, h.url+"/v1/policies", commented, 400, "has no value")
	for query, status := range map[string]int{"dry_run": 400, "keep=": 400, "dry-run=true": 400, "keep=1;dry_run=1": 400, "dry_run=yes": 200} {
		expectPut(t, h.url+"/v1/policies?"+query, "policies: []", status, "")
	}
	if got := h.policies.names(); got != "a" {
		t.Errorf("the policies are %q", got)
	}
}

func TestTyposAreReportedEverywhere(t *testing.T) {
	dir := t.TempDir()
	s := startServer(t, "--dir", dir)
	logged := func(name string) {
		t.Helper()
		if got := s.expectLog(t, "a policy may not do what is meant"); got["policy"] != name {
			t.Errorf("logged %v, want policy %s", got, name)
		}
	}
	url, c := "http://"+s.atHTTP, dial(t, s.addr, nil)
	runPolicyWords(t, nil, misspelled, "apply", "--url", url, "-").expect(t, 0, "1 added", `did you mean "acme"?`)
	logged("p")
	logged("p")
	expectPut(t, url+"/v1/policies?dry_run=true", misspelled, 200, `"warnings": ["policy p (line 6): CLIENT`)
	expectPut(t, url+"/v1/policies/q", savedForms(`{"limit": 1.0, "window": "1h30m", "per": "none"}`)["UTF-16LE"], 201, "use PER -")
	logged("q")
	c.expect(t, "RL.POLICY.SET r LIMIT 1 WINDOW 1s TIER *", ":")
	logged("r")
	explained := c.ask(t, "RL.EXPLAIN acme ENDPOINT /login")
	for _, want := range []string{`did you mean "acme"?`, `use "/login" for all methods`, "use PER -", "leave TIER out"} {
		if !strings.Contains(explained, want) {
			t.Errorf("RL.EXPLAIN lacks %s: %s", want, explained)
		}
	}
	s.stop(t)
	s = startServer(t, "--dir", dir)
	s.log.rewind()
	logged("p")
}

func TestCorrectedWindowShortensTheWait(t *testing.T) {
	c := dial(t, startServer(t).addr, nil)
	expectShortWait := func(command string) {
		t.Helper()
		var allowed, capacity, remaining, wait int
		reply := c.ask(t, command)
		if _, err := fmt.Sscanf(reply, "[:%d :%d :%d :%d", &allowed, &capacity, &remaining, &wait); err != nil || wait > 1000 {
			t.Errorf("%s: got %s, want a wait of at most 1000 ms", command, reply)
		}
	}
	for _, algo := range []string{"token-bucket", "leaky-bucket", "sliding-log", "sliding-window", "fixed-window"} {
		c.expect(t, "RL.ALLOW "+algo+" 1 1h ALGO "+algo, "[:1")
		expectShortWait("RL.ALLOW " + algo + " 1 1s ALGO " + algo)
		c.expect(t, "RL.POLICY.SET p LIMIT 3 WINDOW 1d ALGO "+algo, ":")
		c.expect(t, "RL.CHECK "+algo+" COST 3", "[:1")
		c.expect(t, "RL.POLICY.SET p LIMIT 3 WINDOW 1s ALGO "+algo, ":")
		expectShortWait("RL.CHECK " + algo + " COST 3")
	}
}

func TestUnknownCommandNamesAlternative(t *testing.T) {
	c := dial(t, startServer(t).addr, nil)
	for command, want := range map[string]string{"KEYS *": "SCAN", "SAVE": "RL.SAVE", "bgsave": "RL.SAVE", "MONITOR": "RL.TOP", "INCR k": "RL.ALLOW"} {
		if got := c.ask(t, command); !strings.HasPrefix(got, "-ERR unknown command") || !strings.Contains(got, "use "+want) {
			t.Errorf("%s: got %s, want advice to use %s", command, got, want)
		}
	}
}
