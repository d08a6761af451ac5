package raftfsm

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The leader x fails while it changes the voters, so the nodes a, b and c have different parts of its
// Raft log. Only the node with the longest log may win the election.
func TestElectionDuringChangeOfVoters(t *testing.T) {
	const noop = ""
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
				transports, nodes := map[string]*raft.InmemTransport{}, map[string]*raft.Raft{}
				for id := range test.lengths {
					_, transports[id] = raft.NewInmemTransport(raft.ServerAddress(id))
				}
				for id, length := range test.lengths {
					for other, to := range transports {
						transports[id].Connect(raft.ServerAddress(other), to)
					}
					nodes[id] = startWithLog(t, transports[id], test.log[:length])
				}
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

// startWithLog runs Raft in memory until the test ends. Each string in log is a configuration entry,
// or an empty entry if it is "".
func startWithLog(t *testing.T, inmem *raft.InmemTransport, log []string) *raft.Raft {
	t.Helper()
	store := raft.NewInmemStore()
	must(t, store.SetUint64([]byte("CurrentTerm"), 1))
	for i, servers := range log {
		entry := &raft.Log{Index: uint64(i + 1), Term: 1, Type: raft.LogNoop}
		if servers != "" {
			entry.Type, entry.Data = raft.LogConfiguration, raft.EncodeConfiguration(parseServers(servers))
		}
		must(t, store.StoreLog(entry))
	}
	trans := newPausingTransport(t.Context(), inmem, time.Now)
	go trans.receive()
	conf := raft.DefaultConfig()
	conf.LocalID, conf.LogOutput = raft.ServerID(inmem.LocalAddr()), io.Discard
	r, err := raft.NewRaft(conf, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), trans)
	must(t, err)
	trans.raft.Store(r)
	t.Cleanup(func() { must(t, r.Shutdown().Error()) })
	return r
}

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
