package faults_test

import (
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

func usageOf(a *account) string { return "RL.USAGE " + a.sender() + " PREVIOUS" }

// readSome notes what RL.USAGE shows of some customers, whatever the faults are.
func (o *office) readSome() (accepted bool) {
	n := o.entrance(true)
	chosen := o.someAt(n, 20, anyone)
	var commands []string
	for _, a := range chosen {
		commands = append(commands, usageOf(a))
	}
	sent := time.Now()
	replies, _ := exchange(o.t, n, commands...) // the node may be down
	for i, reply := range replies {
		if !strings.HasPrefix(reply, "-") {
			o.noteUsage(chosen[i], reply, period{sent, time.Now()})
			accepted = true
		}
	}
	return accepted
}

// readMistaken is readAll for the customers with a confirmed mistake.
func (o *office) readMistaken(n *harness.Node) {
	o.read(n, slices.DeleteFunc(slices.Clone(o.customers), func(a *account) bool { return a.openMistake() == nil || a.policy() == "" }))
}

// readAll notes what RL.USAGE shows of every account. No counts may be awaited.
func (o *office) readAll(n *harness.Node) { o.read(n, o.ledger.accounts) }

func (o *office) read(n *harness.Node, accounts []*account) {
	c := harness.Dial(o.t, clientAddr(n), nil)
	for _, a := range accounts {
		<-time.After(time.Microsecond)
		if a.isOfKey() {
			a.readings = append(a.readings, o.readKey(c, a))
			continue
		}
		begun := time.Now()
		reply := c.Do(o.t, usageOf(a))
		o.noteUsage(a, reply, period{begun, time.Now()})
	}
}

// noteUsage enters a reply of RL.USAGE. Only in a healed cluster does every node know all grants.
func (o *office) noteUsage(a *account, reply string, at period) {
	current, previous, found := strings.Cut(reply, " previous ")
	if !found {
		o.t.Errorf("%s: %s", usageOf(a), reply)
		return
	}
	bucket := o.bucketOf(a.plan)
	if strings.Contains(current, "policy "+spareTier+" ") {
		bucket = spareTier
	}
	of := func(window, field string) *reading {
		return &reading{period: at, by: "RL.USAGE", bucket: bucket, units: int(harness.NumberAfter(window, " "+field+" :"))}
	}
	ended := of(previous, "used")
	ended.previous = true
	a.readings = append(a.readings, of(current, "used"), ended)
	if !o.healed {
		return
	}
	granted := of(current, "limit")
	granted.granted = true
	granted.units -= map[bool]int{false: a.plan.limit(), true: planLimit}[bucket == spareTier]
	a.readings = append(a.readings, granted)
	o.expectOver(a, current)
	o.expectOver(a, previous)
}
