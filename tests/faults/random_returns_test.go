package faults_test

import (
	"slices"
	"syscall"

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
	used := func() (sum int64) {
		for _, a := range customers {
			sum += harness.NumberAfter(alive[0].Do(r.t, "RL.USAGE "+a.sender()), " used :")
		}
		return sum
	}
	want := used()
	for _, n := range dead {
		r.end(n, syscall.SIGKILL)
	}
	expectAllServed(r.t, alive...)
	if used() == want {
		r.t.Fatal("no customer had both copies on the dead nodes")
	}
	r.ask(alive[0], customers, func(a *account) (string, *entry) { return chargeOf(a, 1) })
	want += int64(len(customers))
	r.repair()
	if got := used(); got != want {
		r.t.Errorf("the customers have %d used units after the return of both nodes, want %d", got, want)
	}
}
