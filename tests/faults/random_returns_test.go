package faults_test

import (
	"slices"
	"strings"
	"syscall"

	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// beginsWithReturn reports whether the schedule of a seed begins with loseAndReturnCounts. Such a seed has five
// nodes, and one of them runs by default.
func beginsWithReturn(seed uint64) bool { return seed%10 == 2 }

// eventsOfReturn is how many drawn events loseAndReturnCounts replaces.
const eventsOfReturn = 3

// loseAndReturnCounts crashes both copies of some slots, and restarts their nodes after the takeover. It compares the
// counts itself, because a later event could excuse their loss in the ledger. The office must not work yet.
func (r *randomRun) loseAndReturnCounts() {
	settle(r.t, r.Nodes...)
	alive, dead := split(r.t, r.Nodes)
	customers := slices.DeleteFunc(slices.Clone(r.office.customers), func(a *account) bool { return a.date.Before(never()) })
	used := func() (sum int64, awaited int) {
		for _, a := range customers {
			reply, _ := r.send(alive[0], "RL.USAGE "+a.sender()) // after an error, the sum is too low
			if strings.HasPrefix(reply, "-TRYAGAIN") {
				awaited++
			}
			sum += harness.NumberAfter(reply, " used :")
		}
		return sum, awaited
	}
	want, _ := used()
	var doomed []uint16 // the slots with both copies on the nodes that die
	for i, n := range dead {
		doomed = append(doomed, r.SlotsWhere(r.t, n, func(name string) bool { return name == dead[1-i].Name })...)
	}
	lost := 0
	for _, a := range customers {
		if !a.plan.byKey && slices.Contains(doomed, state.Slot([]byte(a.name))) {
			lost++
		}
	}
	for _, n := range dead {
		r.end(n, syscall.SIGKILL)
	}
	expectAllServed(r.t, alive...)
	if _, awaited := used(); awaited < lost {
		r.t.Errorf("the usage of %d customers is refused, but %d had both copies on the dead nodes", awaited, lost)
	}
	r.ask(alive[0], customers, func(a *account) (string, *entry) { return chargeOf(a, 1) })
	want += int64(len(customers))
	r.repair()
	if got, _ := used(); got != want {
		r.t.Errorf("the customers have %d used units after the return of both nodes, want %d", got, want)
	}
}
