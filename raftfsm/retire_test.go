package raftfsm

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// TestNodeExpire checks that only a non-voter that is down expires, and that it can register again.
func TestNodeExpire(t *testing.T) {
	m := newMachine(t)
	register := func(n int, name string) uint64 {
		return m.must(Register{Member{ID: nodeID(n), Name: name, Level: BuildLevel}}).Version
	}
	refused := func(n int, why string) {
		t.Helper()
		if r := m.do(nodeExpire{nodeID(n)}); !strings.Contains(r.Reason, why) {
			t.Errorf("node %d: %+v, want a refusal with %q", n, r, why)
		}
	}
	first, second := register(1, "n1"), register(2, "n2")
	m.index++
	m.StoreConfiguration(m.index, raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(nodeID(1))}}})
	refused(2, "is up")
	refused(3, "is not a member")
	m.must(TakeOver{Node: nodeID(1), Epoch: first, Forced: true})
	m.must(TakeOver{Node: nodeID(2), Epoch: second, Forced: true})
	refused(1, "is a voter")

	m.must(nodeExpire{nodeID(2)})
	if _, removed := m.View().Removed(nodeID(2)); removed || m.View().Size() != 1 || m.View().UsedLevel() != domainLevel {
		t.Errorf("tombstone: %t, view: %+v", removed, m.View())
	}
	register(2, "n2")
}
