package faults_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

const (
	greedyClients = 6
	greedyWindow  = 15 * time.Minute
)

// keepGreedy starts clients that ask n for far more than their rate, which the fallback allows.
func (r *randomRun) keepGreedy(n *harness.Node) {
	n.Do(r.t, fmt.Sprint("RL.POLICY.SET greedy TIER greedy LIMIT 5 ONERROR open WINDOW ", greedyWindow.Minutes(), "m"))
	var checks []string
	for i := range greedyClients {
		checks = append(checks, fmt.Sprintf("RL.CHECK %d-greedy TIER greedy COST 5", i))
	}
	r.traffic.every(430*time.Millisecond, func() { _, _ = exchange(r.t, n, checks...) }) // the node may be down
}

// expectNoDebt checks that no outage makes a greedy client wait for later windows.
func (r *randomRun) expectNoDebt(n *harness.Node) {
	for i := range greedyClients {
		usage := n.Do(r.t, fmt.Sprintf("RL.USAGE %d-greedy TIER greedy", i))
		if harness.NumberAfter(usage, "reset_ms :") > greedyWindow.Milliseconds() {
			r.t.Errorf("%d-greedy has debt: %s", i, usage)
			return
		}
	}
}

// noteGiveBacks marks the requests of a process that has lost no give-back since start.
func (r *randomRun) noteGiveBacks(n *harness.Node, start time.Time) {
	metrics := adminGet(r.t, n, "/metrics")
	for _, outcome := range []string{"lost", "unknown"} {
		if !strings.Contains(metrics, fmt.Sprintf("rlserver_give_back_units_total{outcome=%q} 0\n", outcome)) {
			return
		}
	}
	for _, a := range r.ledger.accounts {
		for _, e := range a.entries {
			e.returned = e.returned || e.via == n.Name && e.from.After(start)
		}
	}
}

// expectOutcomes checks that each unit which the gateway's fallback has allowed since its start has one outcome.
func (r *randomRun) expectOutcomes() {
	r.noteGiveBacks(r.gateway, r.gatewayStart)
	var allowed, counted int
	for _, a := range r.ledger.accounts {
		for _, e := range a.entries {
			if e.via == r.gateway.Name && e.outcome == fellBack && e.to.After(r.gatewayStart) { // it may wait for the start
				allowed += e.units
			}
		}
	}
	var outcomes []string
	for line := range strings.Lines(adminGet(r.t, r.gateway, "/metrics")) {
		if strings.HasPrefix(line, "rlserver_fallback_units_total{") {
			outcomes = append(outcomes, line)
			counted += int(harness.NumberAfter(line, "} "))
		}
	}
	if counted != allowed {
		r.t.Errorf("the gateway's fallback has allowed %d units, but their outcomes are:\n%s", allowed, strings.Join(outcomes, ""))
	}
}
