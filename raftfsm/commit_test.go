package raftfsm

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// startAlone starts a node in memory that has length entries of term 1, and is not connected yet.
func startAlone(t *testing.T, id raft.ServerAddress, length int) (testRaft, *raft.InmemTransport) {
	t.Helper()
	_, inner := raft.NewInmemTransport(id)
	trans := newPausingTransport(t.Context(), inner, time.Now)
	go trans.receive()
	log := append([]string{"a b x"}, slices.Repeat([]string{noop}, length-1)...)
	return startWithLog(t, trans, log, 0), inner
}

func connect(a, b *raft.InmemTransport) {
	a.Connect(b.LocalAddr(), b)
	b.Connect(a.LocalAddr(), a)
}

// The deposed leader x cannot delete its uncommitted entry. After each refusal, the new leader begins
// one entry earlier, until a whole call ends before the conflict.
func TestEntryThatCannotBeDeletedIsNotApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const uncommitted = 2 * maxAppend
		a, toA := startAlone(t, "a", uncommitted-1)
		b, toB := startAlone(t, "b", uncommitted-1)
		x, toX := startAlone(t, "x", uncommitted)
		x.store.full.Store(true)
		connect(toA, toB)
		leader, ok := awaitVotingLeader(map[string]testRaft{"a": a, "b": b})
		if !ok {
			t.Fatal("no voter leads")
		}
		connect(toA, toX)
		connect(toB, toX)
		<-time.After(15 * time.Minute)
		if applied := x.AppliedIndex(); applied != uncommitted-1 {
			t.Fatalf("x has applied %d entries, and %d of its entries are committed", applied, uncommitted-1)
		}
		x.store.full.Store(false)
		eventually(t, "x to catch up", func() bool { return x.AppliedIndex() == leader.LastIndex() })
		var entry raft.Log
		must(t, x.store.GetLog(uncommitted, &entry))
		if entry.Term == 1 {
			t.Error("x has kept its uncommitted entry")
		}
	})
}

// A new leader chooses the entries of a call before its backoff, and the commit index afterwards. So
// the index can cover an entry that the call does not replace.
func TestCallCommitsOnlyWhatItCompares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, toX := startAlone(t, "x", 3)
		_, leader := raft.NewInmemTransport("a")
		connect(leader, toX)
		call := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a")},
			Term:      2, PrevLogEntry: 2, PrevLogTerm: 1, LeaderCommitIndex: 3,
		}
		must(t, leader.AppendEntries("x", "x", call, &raft.AppendEntriesResponse{}))
		if applied := x.AppliedIndex(); applied != 2 {
			t.Errorf("x has applied %d entries, want 2", applied)
		}
	})
}
