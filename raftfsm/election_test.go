package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// noop stands for any entry that is not a configuration.
const noop = ""

// The leader x fails while it changes the voters, so the nodes a, b and c have different parts of its
// Raft log. Only the node with the longest log may win the election.
func TestElectionDuringChangeOfVoters(t *testing.T) {
	for _, test := range []struct {
		name    string
		log     []string // each entry lists voters; a non-voter is in parentheses
		lengths map[string]int
		want    string
	}{
		{"a missed the promotion of c", []string{"x a b (c)", "x a b c", noop}, map[string]int{"a": 1, "b": 2, "c": 3}, "c"},
		{"a does not know c", []string{"x a b", "x a b (c)", "x a b c", noop}, map[string]int{"a": 1, "b": 3, "c": 4}, "c"},
		{"a missed its own promotion too", []string{"x b (a) (c)", "x b a (c)", "x b a c", noop}, map[string]int{"a": 1, "b": 3, "c": 4}, "c"},
		{"c missed its demotion", []string{"x a b c", "x a b (c)"}, map[string]int{"a": 2, "b": 1, "c": 1}, "a"},
		{"c missed its removal", []string{"x a b c", "x a b"}, map[string]int{"a": 2, "b": 1, "c": 1}, "a"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				states := map[string]logState{}
				for id, length := range test.lengths {
					states[id] = logState{length: length}
				}
				nodes := startSurvivors(t, test.log, states, survivors{})
				<-time.After(time.Minute)
				for id, r := range nodes {
					if leads := r.State() == raft.Leader; leads != (id == test.want) {
						t.Errorf("%s is in state %s, want %s as the leader", id, r.State(), test.want)
					}
				}
				must(t, nodes[test.want].Barrier(time.Second).Error())
			})
		})
	}
}

// One node fails at any moment of a change of voters that the leader x has begun. In every state that
// Raft can reach, the others elect a voter, keep the committed entries, and commit new ones.
func TestElectionInEveryLogState(t *testing.T) {
	servertest.Long(t)
	move := []string{"x a b (c)", "x a b c", "x a (b) c", noop}
	for _, test := range []struct {
		name string
		log  []string
		dead string
		how  survivors
	}{
		{"a vote moves", move, "x", survivors{}},
		{"a vote moves between other entries", slices.Insert(move[:3:3], 2, noop), "x", survivors{}},
		{"restart from snapshots", move, "x", survivors{snapshots: true}},
		{"a voter is removed", []string{"x a b c", "x a c", noop}, "x", survivors{}},
		{"five voters remain", []string{"x a b c d e", "x a (b) c d e"}, "x", survivors{}},
		{"the leader demotes itself and restarts", []string{"x a b c", "(x) a b c", noop}, "a", survivors{}},
	} {
		t.Run(test.name, func(t *testing.T) {
			all := reachableStates(test.log, test.dead)
			t.Logf("%d states", len(all))
			for _, name := range slices.Sorted(maps.Keys(all)) {
				var err error
				synctest.Test(t, func(t *testing.T) {
					err = checkRecovery(startSurvivors(t, test.log, all[name].nodes, test.how), all[name].committed)
				})
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}

// A non-voter that has won an election passes the leadership on, even if it knows that its demotion
// is committed.
func TestLeaderWithoutVoteStepsDown(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := newNetwork(t).bootstrap(4)
		awaitLeader(t, all)
		nonvoter := all[3]
		won := make(chan raft.Observation, 1)
		nonvoter.raft.RegisterObserver(raft.NewObserver(won, false, func(o *raft.Observation) bool {
			return o.Data == raft.Leader
		}))
		eventually(t, "the non-voter to lead", func() bool {
			if len(won) == 0 && nonvoter.Leader() != "" && nonvoter.raft.State() == raft.Follower {
				nonvoter.runForElection()
			}
			return len(won) == 1
		})
		eventually(t, "a voter to lead", func() bool { return nonvoter.View().Votes(nonvoter.Leader()) })
	})
}

// runForElection makes the node a candidate, as a transfer of the leadership does.
func (tn *testNode) runForElection() {
	tn.trans.startElection(raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax})
}

// logState is what one node has of the leader's Raft log.
type logState struct {
	length int // number of entries
	commit int // the commit index that it knows
}

// clusterState is what the surviving nodes have of the leader's Raft log.
type clusterState struct {
	nodes     map[string]logState
	committed int // the highest commit index that the leader can have reached
}

// reachableStates returns, by their description, all states of the nodes other than dead while the
// leader x appends log. The first entry is committed, and names all nodes.
func reachableStates(log []string, dead string) map[string]clusterState {
	var ids []string
	for _, s := range parseServers(log[0]).Servers {
		ids = append(ids, string(s.ID))
	}
	alive := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == dead })
	all := map[string]clusterState{}
	for _, lengths := range combinations(ids, func(string) int { return len(log) }) {
		committed, ok := commitIndex(log, lengths)
		if !ok {
			continue
		}
		for _, commits := range combinations(alive, func(id string) int { return min(lengths[id], committed) }) {
			nodes := map[string]logState{}
			for _, id := range alive {
				nodes[id] = logState{lengths[id], commits[id]}
			}
			name := fmt.Sprintf("%+v", nodes)
			all[name] = clusterState{nodes, max(committed, all[name].committed)}
		}
	}
	return all
}

// combinations returns every way to give each id a number from 1 to most(id).
func combinations(ids []string, most func(id string) int) (all []map[string]int) {
	if len(ids) == 0 {
		return []map[string]int{{}}
	}
	for _, rest := range combinations(ids[1:], most) {
		for n := 1; n <= most(ids[0]); n++ {
			one := maps.Clone(rest)
			one[ids[0]] = n
			all = append(all, one)
		}
	}
	return all
}

// commitIndex returns how much of log the leader x can have committed if the nodes have the given
// numbers of entries. ok is false if Raft cannot reach that state: no log is longer than the leader's,
// and it appends a configuration only when the previous one is committed.
func commitIndex(log []string, lengths map[string]int) (committed int, ok bool) {
	committed = 1
	latest := 1 // index of the leader's configuration
	for last := 2; last <= lengths["x"]; last++ {
		if log[last-1] != noop {
			if committed < latest {
				return 0, false
			}
			latest = last
		}
		var stored []int
		for _, s := range parseServers(log[latest-1]).Servers {
			if s.Suffrage == raft.Voter {
				stored = append(stored, min(lengths[string(s.ID)], last))
			}
		}
		slices.Sort(stored)
		committed = max(committed, stored[(len(stored)-1)/2])
	}
	return committed, lengths["x"] == slices.Max(slices.Collect(maps.Values(lengths)))
}

// checkRecovery waits until a voter leads and every node of its configuration has applied a new entry.
// Those nodes must still have the entries of the first term up to committed.
func checkRecovery(nodes map[string]testRaft, committed int) error {
	leader, ok := awaitVotingLeader(nodes)
	if !ok {
		return errors.New("no voter leads")
	}
	<-time.After(4 * raft.DefaultConfig().CommitTimeout)
	for _, s := range leader.GetConfiguration().Configuration().Servers {
		r, alive := nodes[string(s.ID)]
		if !alive {
			continue
		}
		if r.AppliedIndex() != leader.LastIndex() {
			return fmt.Errorf("%s has applied %d of %d entries", s.ID, r.AppliedIndex(), leader.LastIndex())
		}
		var entry raft.Log
		if r.store.GetLog(uint64(committed), &entry) == nil && entry.Term != 1 {
			return fmt.Errorf("%s has lost the committed entry %d", s.ID, committed)
		}
	}
	return nil
}

// awaitVotingLeader waits up to a minute until a voter commits an entry as the leader.
func awaitVotingLeader(nodes map[string]testRaft) (leader testRaft, ok bool) {
	for begun := time.Now(); time.Since(begun) < time.Minute; <-time.After(100 * time.Millisecond) {
		for id, r := range nodes {
			if r.Barrier(0).Error() != nil {
				continue
			}
			if hasVote(r.Raft, raft.ServerID(id)) {
				return r, true
			}
			_ = r.LeadershipTransfer().Error() // as Node.maintain does, until it succeeds
		}
	}
	return testRaft{}, false
}

// testRaft is a Raft node in memory.
type testRaft struct {
	*raft.Raft

	store *memoryStore
}

// memoryStore is a Raft log in memory. While full is set, it refuses deletions as a full disk does.
type memoryStore struct {
	*raft.InmemStore

	full atomic.Bool
}

func (s *memoryStore) DeleteRange(lo, hi uint64) error {
	if s.full.Load() {
		return errors.New("the disk is full")
	}
	return s.InmemStore.DeleteRange(lo, hi)
}

// survivors describes how startSurvivors runs the nodes.
type survivors struct {
	snapshots bool // each node restarts, with its committed entries in a Raft snapshot
}

// startSurvivors runs connected Raft nodes in memory until the test ends. Each string in log is a
// configuration entry, or noop.
func startSurvivors(t *testing.T, log []string, states map[string]logState, how survivors) map[string]testRaft {
	t.Helper()
	transports, nodes := map[string]*raft.InmemTransport{}, map[string]testRaft{}
	for id := range states {
		_, transports[id] = raft.NewInmemTransport(raft.ServerAddress(id))
	}
	for id, state := range states {
		for other, to := range transports {
			transports[id].Connect(raft.ServerAddress(other), to)
		}
		trans := newPausingTransport(t.Context(), transports[id], time.Now)
		go trans.receive()
		if how.snapshots {
			nodes[id] = startWithLog(t, trans, log[:state.length], state.commit)
			continue
		}
		nodes[id] = startWithLog(t, trans, log[:state.length], 0)
		// The leader's last request tells the node its commit index.
		last := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("x"), Addr: []byte("x")},
			Term:      1, PrevLogEntry: uint64(state.length), PrevLogTerm: 1, LeaderCommitIndex: uint64(state.commit),
		}
		must(t, transports[id].AppendEntries("", raft.ServerAddress(id), last, &raft.AppendEntriesResponse{}))
	}
	return nodes
}

// startWithLog starts one node. It has a Raft snapshot of the first saved entries, unless saved is 0.
func startWithLog(t *testing.T, trans *pausingTransport, log []string, saved int) testRaft {
	t.Helper()
	store, snapshots := &memoryStore{InmemStore: raft.NewInmemStore()}, raft.NewInmemSnapshotStore()
	must(t, store.SetUint64([]byte("CurrentTerm"), 1))
	var latest raft.Configuration
	var latestIndex uint64
	for i, servers := range log {
		entry := &raft.Log{Index: uint64(i + 1), Term: 1, Type: raft.LogNoop}
		if servers != noop {
			latest, latestIndex = parseServers(servers), entry.Index
			entry.Type, entry.Data = raft.LogConfiguration, raft.EncodeConfiguration(latest)
		}
		must(t, store.StoreLog(entry))
		if i+1 == saved {
			sink, err := snapshots.Create(raft.SnapshotVersionMax, entry.Index, 1, latest, latestIndex, trans)
			must(t, err)
			must(t, sink.Close())
		}
	}
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = raft.ServerID(trans.LocalAddr()), hclog.NewNullLogger()
	conf.ShutdownOnRemove = false
	r, err := raft.NewRaft(conf, statelessFSM{}, store, store, snapshots, trans)
	must(t, err)
	trans.attach(r)
	t.Cleanup(func() { must(t, r.Shutdown().Error()) })
	return testRaft{r, store}
}

// statelessFSM ignores entries and Raft snapshots.
type statelessFSM struct{ raft.FSM }

func (statelessFSM) Apply(*raft.Log) any         { return nil }
func (statelessFSM) Restore(io.ReadCloser) error { return nil }

func parseServers(list string) (c raft.Configuration) {
	for word := range strings.FieldsSeq(list) {
		id := strings.Trim(word, "()")
		s := raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}
		if id != word {
			s.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, s)
	}
	return c
}
