package faults_test

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultKillPoints kills a node just before and after disk writes, and during
// handovers. Acknowledged writes survive, no unit is allowed twice, and the node
// restarts with its data.
func TestFaultKillPoints(t *testing.T) {
	needsMinutes(t)
	const movedSlots = 1000
	dir := t.TempDir()
	file := func(n *harness.Node) string { return filepath.Join(dir, n.Name) }
	s := newTestCluster(t, func(_ int, n *harness.Node) { n.Env = append(n.Env, faultinject.KillFile+"="+file(n)) })
	s.policy(t, strictly)
	made := map[string]int{"each": testLimit}
	victim, other := s.Nodes[0], s.Nodes[1]
	for round, point := range []string{faultinject.PointLog, faultinject.PointSync, faultinject.PointSynced, faultinject.PointRename, faultinject.PointRenamed, faultinject.PointSlotStops, faultinject.PointSlotStarts} {
		client := s.ClientOf(t, victim)
		load := call(t, s.Nodes, 8, "RL.CHECK "+client)
		w := harness.StartWriterAt(t, other, 1000*round)
		servertest.Eventually(t, "the burst is used up", func() bool { return load.ownerDecisions() > 60 && w.Count.Load() > 0 })
		servertest.ReplaceFile(t, file(victim), []byte(point))
		switch point {
		case faultinject.PointRename, faultinject.PointRenamed:
			_, _ = victim.Try("RL.SAVE") // the node kills itself during the save, so no reply arrives
		case faultinject.PointSlotStops, faultinject.PointSlotStarts:
			from, to := victim, other
			if point == faultinject.PointSlotStarts {
				from, to = other, victim
			}
			first := min(int(s.SlotsOf(t, from)[0]), state.Slots-movedSlots)
			_, _ = s.Nodes[2].Try(fmt.Sprintf("RL.SLOT.MOVE %d %d %s", first, first+movedSlots-1, to.Name))
		}
		_ = victim.Wait(t) // an exit error is expected, because the process was killed
		if status, ok := victim.Cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.Signal() != syscall.SIGKILL {
			t.Fatalf("%s: %s", point, victim.Cmd.ProcessState)
		}
		victim.Start(t).ExpectReady(t)
		harness.WaitBalanced(t, s.Nodes)
		w.Stop(t)
		load.stopAndCheck(t, true)
		for name, limit := range w.Committed {
			made[name] = limit
		}
		for _, n := range s.Nodes {
			n.ExpectPolicies(t, made)
		}
		t.Logf("killed %s: %d policies are everywhere", point, len(made))
	}
}
