package faults_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// A door is a second limit of a busy account's request, which usually has another owner. The account has ample room,
// and so is charged early. The ledger shows whether the units return if the door denies. Its bucket has a label.

const (
	doorLimit   = 1000
	doorChanges = 2 // seconds; nodes are careful with a door that has denied
)

// keepKnocking starts clients that charge the busy accounts together with doors, through every node and the gateway.
func (r *randomRun) keepKnocking() {
	all := r.processes()
	all[0].Do(r.t, fmt.Sprint("RL.POLICY.SET door SCOPE door PER door_token COST weight WINDOW 10s ONERROR closed LIMIT ", doorLimit))
	harness.WaitPolicy(r.t, all, "door")
	// The door has ample room, or room for only some of the nodes that ask at the same time, or none.
	weights := []int{1, 1, doorLimit * 2 / 5, 1, doorLimit + 1}
	for _, n := range all {
		knocks := 0
		r.traffic.every(970*time.Millisecond, func() {
			r.knock(n, 1, func() int {
				knocks++
				return weights[knocks%len(weights)]
			})
		})
	}
}

// knockInVain lets the doors of a healed cluster deny more units than the doubts of a run could hide.
func (r *randomRun) knockInVain() {
	r.knock(r.gateway, 1, func() int { return 1 }) // the gateway is careful for a second after it sees that slots have moved
	<-time.After(reconnectsWithin)                 // until then, a give-back may be lost
	r.knock(r.gateway, 200, func() int { return doorLimit + 1 })
}

// knock asks n for units of each busy account, and for weight units of its door.
func (r *randomRun) knock(n *harness.Node, units int, weight func() int) {
	busy := slices.DeleteFunc(slices.Clone(r.ledger.accounts), func(a *account) bool { return !a.plan.busy })
	r.ask(n, busy, func(a *account) (string, *entry) {
		command, e := chargeOf(a, units)
		e.atDoor = true
		return fmt.Sprintf("%s ATTR door_token %s-%d ATTR weight %d", command, a.name, time.Now().Unix()/doorChanges, weight()), e
	})
}

// untilGivenBack returns s for a denied request, whose units may count until its give-back arrives, or for good if
// a fault has met that.
func (j *judge) untilGivenBack(s step) step {
	s.to = j.linksGoodFrom(s.to.Add(roundTrip))
	// Unpaid units that reach a new owner rule out the give-backs of their bucket.
	lost := j.disturbed(s.period) || !j.servedThroughout(period{s.from.Add(-reconnectsWithin), s.to})
	s.passes = !lost && !j.mayForget(s.period)
	return s.only(giveBack)
}
