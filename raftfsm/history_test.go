package raftfsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

// operation is one client call in a recorded history. It sets a policy's limit to set, or reads the
// limit if set is 0.
type operation struct{ policy, set int }

// registerModel returns a linearizability model that treats each policy as a read/write register.
func registerModel() porcupine.Model {
	return porcupine.Model{
		Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
			parts := map[int][]porcupine.Operation{}
			for _, op := range history {
				key := op.Input.(operation).policy
				parts[key] = append(parts[key], op)
			}
			var all [][]porcupine.Operation
			for _, part := range parts {
				all = append(all, part)
			}
			return all
		},
		Init: func() any { return 0 },
		Step: func(state, input, output any) (bool, any) {
			if op := input.(operation); op.set != 0 {
				return true, op.set
			}
			return output.(int) == state.(int), state
		},
	}
}

// Policy reads and writes stay linearizable while leaders are killed and restarted.
func TestHistoriesWithKills(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		var mu sync.Mutex // guards the node list
		node := func(i int) *testNode {
			mu.Lock()
			defer mu.Unlock()
			return all[i]
		}
		start := time.Now()
		var history []porcupine.Operation
		var historyMu sync.Mutex
		stop := make(chan struct{})
		var clients sync.WaitGroup
		for client := range 6 {
			clients.Go(func() {
				rng := rand.New(rand.NewPCG(1, uint64(client)))
				for n := 1; ; n++ {
					select {
					case <-stop:
						return
					case <-time.After(time.Millisecond):
					}
					op := operation{policy: rng.IntN(2)}
					if rng.IntN(2) == 0 {
						op.set = client*1_000_000 + n
					}
					tn := node(rng.IntN(3))
					name := fmt.Sprintf("p%d", op.policy)
					called := time.Since(start)
					var err error
					got := 0
					if op.set != 0 {
						err = tn.set(name, op.set)
					} else if _, err = tn.Propose(t.Context(), NodeAdd{"nobody"}); err == nil {
						// The no-op proposal is a read barrier: this node has now applied all earlier
						// writes.
						got = tn.limit(name)
					}
					o := porcupine.Operation{ClientId: client, Input: op, Output: got, Call: called.Nanoseconds(), Return: time.Since(start).Nanoseconds()}
					switch {
					case err == nil:
					case op.set != 0 && !errors.Is(err, policy.ErrNotWritten):
						o.Return = time.Hour.Nanoseconds() // outcome unknown: the write may apply later, or never
					default:
						continue
					}
					historyMu.Lock()
					history = append(history, o)
					historyMu.Unlock()
				}
			})
		}
		done := func() int {
			historyMu.Lock()
			defer historyMu.Unlock()
			return len(history)
		}
		for range 3 {
			before := done()
			eventually(t, "operations", func() bool { return done() > before+50 })
			leader, others := awaitLeader(t, []*testNode{node(0), node(1), node(2)})
			leader.kill()
			before = done()
			eventually(t, "operations after the leader was killed", func() bool { return done() > before+50 })
			restarted := w.start(leader.dir, leader.name)
			for _, tn := range others {
				restarted.Heard(tn.ID(), tn.addr)
				tn.Heard(restarted.ID(), restarted.addr)
			}
			w.register(restarted)
			mu.Lock()
			for i := range all {
				if all[i] == leader {
					all[i] = restarted
				}
			}
			mu.Unlock()
		}
		close(stop)
		clients.Wait()
		if result := porcupine.CheckOperationsTimeout(registerModel(), history, time.Minute); result != porcupine.Ok {
			t.Errorf("linearizability check of %d operations: %v", len(history), result)
		}
		t.Logf("%d operations", len(history))
	})
}
