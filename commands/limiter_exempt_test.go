package commands_test

import (
	"strings"
	"testing"
)

// A request is one decision, however many exemptions match it and whether or not a limit remains.
func TestExemptRequestsAreDecisions(t *testing.T) {
	w := newTestNode(t)
	w.mustSet(t, "RL.POLICY.SET all LIMIT 1 WINDOW 1h", "RL.POLICY.SET gold LIMIT 1 WINDOW 1h TIER gold SCOPE tiers",
		"RL.POLICY.SET office EXEMPT SCOPE default CLIENT a", "RL.POLICY.SET probes EXEMPT ENDPOINT /health")
	for _, request := range []string{"a", "a ENDPOINT /health", "a TIER gold", "a TIER gold", "a PEEK", "a COST 0"} {
		w.mustSet(t, "RL.CHECK "+request)
	}
	info, _ := w.send([]byte("INFO ratelimit\r\n"))
	if !strings.Contains(string(info), "decisions_allowed:3\r\ndecisions_denied:1\r\n") {
		t.Errorf("got %s", info)
	}
}
