package lease_test

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/cluster/lease"
)

const ms = 1_000_000 // in nanoseconds

// epochs is a Raft state in which a, b and c are the voters. It has the epoch of each registered node.
type epochs map[lease.NodeID]uint64

func (e epochs) Epoch(id lease.NodeID) uint64      { return e[id] }
func (e epochs) Registered() []lease.NodeID        { return slices.Sorted(maps.Keys(e)) }
func (epochs) Applied() uint64                     { return 4 }
func (epochs) Nonce(lease.NodeID) lease.Nonce      { return lease.Nonce{Start: 1, Count: 1} }
func (epochs) Lease(lease.NodeID) int64            { return 1000 * ms }
func (epochs) LongestLease() int64                 { return 1000 * ms }
func (epochs) Voters() []lease.NodeID              { return []lease.NodeID{"a", "b", "c"} }
func (epochs) VotersIndex() uint64                 { return 0 }
func (epochs) Owner(uint16) (lease.NodeID, uint64) { return "", 0 }

// threeVoters connects three nodes by a network in which a message takes 10 ms.
type threeVoters struct {
	now     int64
	nodes   map[lease.NodeID]*lease.Node
	arrives map[int64][]letter // by the time of arrival
	cutOff  lease.NodeID
	polled  bool
}

type letter struct {
	lease.Envelope

	from lease.NodeID
}

func (v *threeVoters) say(format string, args ...any) {
	fmt.Printf("%d: %s\n", v.now/ms, fmt.Sprintf(format, args...))
}

// runUntil delivers the messages and ticks the nodes, one millisecond at a time.
func (v *threeVoters) runUntil(end int64) {
	for ; v.now < end; v.now += ms {
		for _, l := range v.arrives[v.now] {
			v.perform(l.To, v.nodes[l.To].Receive(v.now, l.from, l.Message))
		}
		for _, id := range slices.Sorted(maps.Keys(v.nodes)) {
			if node := v.nodes[id]; node.Due() <= v.now {
				v.perform(id, node.Tick(v.now))
			}
		}
	}
}

// perform does what a step of a node asks for.
func (v *threeVoters) perform(id lease.NodeID, out lease.Output) {
	for _, e := range out.Send {
		if _, renews := e.Message.(lease.Request); !renews && id == "a" && e.To == v.cutOff && !v.polled {
			v.polled = true
			v.say("a begins to ask the voters to fence")
		}
		if id != v.cutOff && e.To != v.cutOff {
			v.arrives[v.now+10*ms] = append(v.arrives[v.now+10*ms], letter{e, id})
		}
	}
	for _, t := range out.TakeOvers {
		v.say("%s proposes to take over epoch %d of %s, with the votes %v", id, t.Epoch, t.Node, t.Witnesses)
		for _, reached := range []lease.NodeID{"a", "b"} {
			v.perform(reached, v.nodes[reached].Observe(v.now, epochs{"a": 1, "b": 2}))
		}
	}
	if out.Register != nil {
		v.say("%s asks to register again", id)
	}
}

// This is the example of the package comment. The times are milliseconds.
func Example() {
	state := epochs{"a": 1, "b": 2, "c": 3}
	v := &threeVoters{nodes: map[lease.NodeID]*lease.Node{}, arrives: map[int64][]letter{}}
	for _, id := range state.Voters() {
		v.nodes[id] = lease.New(lease.DefaultConfig(id), 1, v.now)
		v.perform(id, v.nodes[id].Observe(v.now, state))
	}
	v.nodes["a"].Lead(v.now)
	c := v.nodes["c"]

	v.runUntil(2100 * ms)
	v.cutOff = "c"
	v.say("c is cut off, with a lease until %d", c.Lease().Until/ms)

	for c.Lease().Valid(state, "c", v.now) {
		v.runUntil(v.now + ms)
	}
	v.say("c stops serving")

	v.runUntil(3300 * ms)
	v.cutOff = ""
	v.say("the network heals")
	v.runUntil(3500 * ms)

	// Output:
	// 2100: c is cut off, with a lease until 2950
	// 2800: a begins to ask the voters to fence
	// 2950: c stops serving
	// 3120: a proposes to take over epoch 3 of c, with the votes [{a 1} {b 2}]
	// 3300: the network heals
	// 3420: c asks to register again
}
