package faults_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// A plan without included units has the limit 0 in its messages, its replicas, its files and its backups.
func TestPlanWithoutIncludedUnits(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		s, gateway := newClusterWithGateway(t, 3)
		n := s.Nodes[0]
		const plan = "policies: [{name: quota, limit: 0, overage: unlimited, window: 1d, algo: fixed-window, on_error: local}]"
		runOn(t, n, "policies apply "+servertest.WriteFile(t, "policies.yaml", plan))
		harness.WaitPolicy(t, append(s.Others(nil), gateway), "quota")
		if exported := runOn(t, n, "policies export"); !strings.Contains(exported, "limit: 0") {
			t.Errorf("the export is %s", exported)
		}
		q := &quotas{t, make([]int, 30)}
		expectOver := func(when, words, units string) {
			t.Helper()
			for _, reply := range q.send(gateway, "RL.USAGE %s "+words) {
				if !strings.Contains(reply, "limit :0 used :"+units+" ") || !strings.Contains(reply, "over :"+units+" overage :-1") {
					t.Fatalf("%s: %s", when, reply)
				}
			}
		}
		q.useAll(gateway, 7)
		expectOver("after a charge", "", "7")
		n.Do(t, "RL.CLIENT.SET "+quotaClient(0)+" TIER any")
		for _, path := range []string{"/clients", "/clients?usage=quota", "/?client=" + quotaClient(0)} {
			if page := adminGet(t, n, path); !strings.Contains(page, "7 of 0 used, 7 over") || strings.Contains(page, ">blocked<") {
				t.Errorf("%s: %s", path, page)
			}
		}
		if list := runOn(t, n, "usage quota"); !strings.Contains(list, quotaClient(0)+" quota 0 7 - ") {
			t.Errorf("the list is %s", list)
		}

		file, _ := backUp(t, n)
		q.send(n, "RL.RESET %s POLICY quota")
		expectOver("after a reset", "", "0")
		runOn(t, n, "restore "+file)
		expectOver("after a restore", "", "7")

		settle(t, s.Nodes...)
		s.Nodes[2].Kill(t)
		q.useAll(n, 1) // the fallback decides a third
		expectAllServed(t, s.Nodes[:2]...)
		<-time.After(reconnectsWithin)
		expectOver("after a takeover", "", "8")
		settle(t, s.Nodes[:2]...)
		killAll(t, s.Nodes[:2]...)
		startTogether(t, s.Nodes...)
		s.expectHealed(t)
		<-time.After(reconnectsWithin)
		expectOver("after a restart", "", "8")
	})
}
