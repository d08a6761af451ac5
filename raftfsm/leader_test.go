package raftfsm

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// The index from checkVoterChange allows exactly one change of the Raft configuration.
func TestVoterChangeIndex(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		n := w.bootstrap(1)[0]
		for i, source := range []string{"bootstrap", "log", "snapshot", "recovery"} {
			if source == "snapshot" {
				must(t, n.snapshot(t.Context()))
			}
			n.kill()
			if source == "recovery" {
				_, err := recoverDir(n.dir)
				must(t, err)
			}
			n = w.start(n.dir, n.name)
			w.register(n)
			index, err := n.checkVoterChange()
			must(t, err)
			id := raft.ServerID(nodeID(i))
			w.setCut(string(id), true)
			if err := n.raft.AddNonvoter(id, raft.ServerAddress(id), index, 0).Error(); err != nil {
				t.Fatalf("configuration from %s: the first change: %v", source, err)
			}
			if err := n.raft.RemoveServer(id, index, 0).Error(); err == nil || !strings.Contains(err.Error(), "configuration changed") {
				t.Errorf("configuration from %s: a second change with index %d: %v", source, index, err)
			}
		}
	})
}
