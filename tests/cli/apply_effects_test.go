package cli_test

import (
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestApplyNamesTheCountsThatEnd(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes := newCluster(t, 3)
		q := monthlyQuotas(t, nodes[0])
		harness.WaitPolicy(t, nodes, "monthly")
		q.charge(t, nodes[0])
		text := "policies: [{name: monthly, limit: 100, window: 1m, algo: fixed-window, tier: pro}]"
		apply := "policies apply " + servertest.WriteFile(t, "limits.yaml", text)
		const effect = "warning: .*policy monthly: ends the month of 600 clients"
		expectRun(t, nodes[1], apply+" --dry-run", 0, effect, "1 to change")
		q.check(t, nodes[1])
		expectRun(t, nodes[2], apply, 0, effect, "1 changed")
	})
}
