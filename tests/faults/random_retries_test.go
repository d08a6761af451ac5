package faults_test

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// retry sends the same charges with ONCE three times: through one entrance, and a little later through two at once.
func (o *office) retry() bool {
	o.serial++
	id, chosen, units := fmt.Sprint("once-", o.serial), o.some(60, anyone), o.cost()
	send := func(n *harness.Node) bool {
		return o.ask(n, chosen, func(a *account) (string, *entry) {
			command, e := chargeOf(a, units)
			e.once = id
			return command + " ID " + id + " ONCE", e
		})
	}
	accepted := send(o.entrance(true))
	<-time.After(time.Duration(o.random.Int64N(int64(time.Second))))
	var retries sync.WaitGroup
	for _, n := range []*harness.Node{o.entrance(true), o.entrance(true)} {
		retries.Go(func() { send(n) })
	}
	retries.Wait()
	return accepted
}

// retriedSteps returns one step for all attempts of a charge with ONCE, in each bucket and window that they may have met.
func (j *judge) retriedSteps() (all []step) {
	attempts := map[string][]step{}
	var ids []string
	for _, e := range j.entries {
		if e.once != "" {
			ids, attempts[e.once] = append(ids, e.once), append(attempts[e.once], j.stepsOf(e)...)
		}
	}
	for _, id := range slices.Compact(ids) {
		for _, bucket := range j.buckets() {
			inBucket := slices.DeleteFunc(slices.Clone(attempts[id]), func(s step) bool { return s.bucket != bucket })
			all = append(all, oncePerWindow(inBucket)...)
		}
	}
	return all
}

func oncePerWindow(attempts []step) (all []step) {
	for window := range 2 {
		steps := slices.DeleteFunc(slices.Clone(attempts), func(s step) bool { return s.window != window })
		switch {
		case len(steps) == 0:
		case len(steps) < len(attempts): // the billing date has passed meanwhile
			all = append(all, asOne(steps).doubted(noReply))
		default:
			all = append(all, asOne(steps))
		}
	}
	return all
}

// asOne returns a step that happens at most once, and certainly if one of the attempts does.
func asOne(attempts []step) step {
	one := attempts[0]
	for _, s := range attempts[1:] {
		if s.from.Before(one.from) {
			one.from = s.from
		}
		one.to, one.expected, one.passes = later(one.to, s.to), one.expected || s.expected, one.passes && s.passes
		one.doubts, one.delays = slices.Concat(one.doubts, s.doubts), slices.Concat(one.delays, s.delays)
	}
	if slices.ContainsFunc(attempts, func(s step) bool { return s.expected && len(s.doubts) == 0 }) {
		one.doubts = nil
	}
	return one
}
