package faults_test

import (
	"syscall"
	"time"
)

// startWithWrongDate lets a node of a whole cluster crash, and run for a while with a wrong date. That must count as
// nothing more than its absence.
func (r *randomRun) startWithWrongDate() {
	r.repair()
	n := pick(r.random, r.wanted())
	offset := pick(r.random, []time.Duration{monthAhead, yearBehind})
	r.end(n, syscall.SIGKILL)
	_ = n.Wait(r.t) // a killed node ends with an error
	r.note("start %s with a clock that is off by %s", n.Name, offset)
	setDate(r.t, n, offset)
	n.Start(r.t)
	<-time.After(3 * time.Second)
	n.Kill(r.t)
	setDate(r.t, n, 0)
	r.restart(n)
}
