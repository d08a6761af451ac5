package faults_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/state"
)

// rule is a reason for which a count may differ from the replies that its client got. Nothing else widens
// the ledger's bounds. "When a count can differ" in cluster/DESIGN.md explains each one.
type rule string

const (
	noReply         rule = "no reply"
	giveBack        rule = "give-back"
	lastMoments     rule = "last moments"
	awaitedUnits    rule = "awaited units"
	outdatedCopy    rule = "outdated copy"
	removedNode     rule = "removed node"
	unpaidUnits     rule = "unpaid units"
	lostUnpaidUnits rule = "lost unpaid units"
	lostReservation rule = "lost reservation"
	evictedStranger rule = "evicted stranger"
	missedDate      rule = "missed billing date"
)

func allRules() []rule {
	return []rule{
		noReply, giveBack, lastMoments, awaitedUnits, outdatedCopy, removedNode, unpaidUnits, lostUnpaidUnits,
		lostReservation, evictedStranger, missedDate,
	}
}

func TestRulesAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../cluster/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n| Rule |")
	table, _, _ = strings.Cut(table, "\n\n")
	var documented []rule
	for i, row := range strings.Split(strings.TrimSpace(table), "\n") {
		if i >= 2 { // after the rest of the header, and its line
			documented = append(documented, rule(strings.TrimSpace(strings.Split(row, "|")[1])))
		}
	}
	if !slices.Equal(documented, allRules()) {
		t.Errorf("cluster/DESIGN.md has the rules %q, and TestRandomFaults has %q", documented, allRules())
	}
}

const (
	unsaved     = time.Second + 50*time.Millisecond // what a crash may lose: --sync, and one tick of the journal
	roundTrip   = 2 * time.Millisecond              // of a client's request that waits for no other node
	givesUpLink = 2 * time.Second                   // how long a node may send requests on a link that is cut
)

// judge applies the rules to one account.
type judge struct {
	*history
	*account

	service []stay // when which node served the account's slot
}

func (h *history) judge(a *account) *judge {
	j := &judge{history: h, account: a}
	for _, o := range h.served[state.Slot([]byte(a.name))] {
		node, from, to := o.Simulated()
		j.service = append(j.service, stay{period{from, to}, node})
	}
	return j
}

// steps returns all that may have changed the account's figures.
func (j *judge) steps() (all []step) {
	for _, e := range j.entries {
		if e.once == "" {
			all = append(all, j.stepsOf(e)...)
		}
	}
	all = append(all, j.retriedSteps()...)
	for _, bucket := range j.buckets() {
		all = append(all, j.lossesOf(bucket)...)
	}
	return all
}

// lossesOf returns the steps by which one of the account's buckets may lose all its units.
func (j *judge) lossesOf(bucket string) (all []step) {
	loss := step{figure: figure{bucket: bucket}, operator: setTo}
	if since := j.unrankedSince(); since.Before(never()) {
		loss.period = period{later(since, j.flooded), never()}
		all = append(all, loss.only(evictedStranger))
	}
	for _, s := range j.service {
		if j.mayLoseReturnedCopy(s.period) {
			loss.period, loss.passes = period{s.to, j.completeAfter(s.to)}, true
			for loss.window = 0; loss.window < 2; loss.window++ {
				all = append(all, loss.only(awaitedUnits))
			}
		}
	}
	return all
}

// unrankedSince returns from when the account has had a bucket with neither a record nor a plan, or never.
func (j *judge) unrankedSince() time.Time {
	if j.isOfKey() {
		return time.Time{}
	}
	recorded := never()
	if j.dateSetBy != nil && j.dateSetBy.outcome == executed {
		recorded = j.spreading(*j.dateSetBy).to
	}
	for _, m := range j.mistakes {
		if j.stranger && m.ofPolicy() && m.made.from.Before(recorded) {
			return m.made.from
		}
	}
	return never()
}

// mayLoseReturnedCopy reports whether a node may have returned its copy to the owner that served during p, and that
// owner may have failed before its replica had the units.
func (j *judge) mayLoseReturnedCopy(p period) bool {
	isBack := func(away stay) bool { return p.overlaps(period{away.to, away.to.Add(reconnectsWithin)}) }
	returned := j.linksBad(p) || slices.ContainsFunc(j.absences, isBack)
	return returned && j.troubled(instant(p.to)) && j.copiedAfter(j.completeAfter(p.from)).After(p.to)
}

// stepsOf returns what a request may have changed, in each bucket and window that it may have met.
func (j *judge) stepsOf(e *entry) (all []step) {
	s := step{period: e.period, expected: e.outcome == executed || e.outcome == fellBack}
	arrived := e.to
	if j.isCertainlyReturned(e) {
		s.to, s.passes = j.paidAfter(e.to), true
		s = s.only(giveBack)
	} else if j.isUncertain(e) {
		arrived = j.linksGoodFrom(e.to)
		s.doubts, s.delays = []rule{noReply}, []delay{{noReply, arrived}}
	} else if !s.expected && e.atDoor {
		s = j.untilGivenBack(s)
	} else if !s.expected {
		return nil
	}
	for _, s.bucket = range j.bucketsOf(e, arrived) {
		all = append(all, j.inWindows(e, s, arrived)...)
	}
	return all
}

// inWindows returns the effects of e, which has arrived by the given time, on each window of the bucket of s.
func (j *judge) inWindows(e *entry, s step, arrived time.Time) (all []step) {
	returnsUnits := e.action == settlement && e.units < e.reservation.units && s.bucket == e.reservation.bucket
	for window := range 2 {
		s := s
		s.window = window
		first, last := j.windowAt(e.from), j.windowAt(arrived)
		switch {
		case e.action == restore: // the backup says to which window its units belong
		case j.mayMissDate():
			s.expected = s.expected && window == first
			s = s.doubted(missedDate)
		case window < first && returnsUnits && j.windowAt(e.reservation.from) == window:
			if j.windowAt(e.reservation.to) != window {
				s = s.doubted(noReply)
			}
		case window < first || window > last:
			continue
		case first != last:
			s.expected = s.expected && window == first
			s = s.doubted(noReply)
		}
		for _, s := range j.effectsOf(e, s) {
			all = append(all, j.withLosses(e, s))
		}
	}
	return all
}

// isCertainlyReturned reports whether a denied charge must cost nothing in the end, despite a bad link or a handover.
func (j *judge) isCertainlyReturned(e *entry) bool {
	denied := e.outcome == shutOut || e.outcome == turnedAway
	if !e.returned || e.action != charge || !denied {
		return false
	}
	mayBeLate := j.isUncertain(e) || e.atDoor && !j.untilGivenBack(step{period: e.period}).passes
	return mayBeLate && !j.mayForget(period{e.from, j.paidAfter(e.to)})
}

// mayForget reports whether a fault may have brought back a copy that lacks a give-back made during p.
func (j *judge) mayForget(p period) bool {
	return j.ownerCrashed(period{p.from, j.savedAfter(p.to)}) || j.mayBeOnOneCopy(p) || j.oldCopyMayReturn(p)
}

func (s step) doubted(r rule) step {
	s.doubts = append(slices.Clone(s.doubts), r)
	return s
}

func (s step) delayed(r rule, until time.Time) step {
	s.delays = append(slices.Clone(s.delays), delay{r, until})
	return s
}

func (s step) doing(o operator, units int) step {
	s.operator, s.units = o, units
	return s
}

// only returns a step that happens only by a rule.
func (s step) only(r rule) step {
	s.expected, s.doubts = false, []rule{r}
	return s
}

// isUncertain reports whether the owner may or may not have executed a request. A fallback that came at once has
// asked no owner, unless a crash, the end of the owner's service or the end of a connection has ended the wait.
func (j *judge) isUncertain(e *entry) bool {
	waited := e.to.Sub(e.from) > roundTrip || len(nodesDuring(j.crashes, e.period)) > 0 ||
		slices.ContainsFunc(j.service, func(s stay) bool { return e.overlaps(instant(s.to)) }) ||
		slices.ContainsFunc(j.badLinks, func(bad badLinks) bool { return e.overlaps(period{bad.from, bad.from.Add(givesUpLink)}) })
	return e.outcome == unanswered || e.outcome != executed && e.outcome != turnedAway && waited
}

// effectsOf returns what a request does if it is executed as s.
func (j *judge) effectsOf(e *entry, s step) []step {
	switch e.action {
	case charge:
		return []step{s.doing(add, e.units)}
	case reset:
		return []step{s.doing(setTo, 0)}
	case refund:
		return []step{s.doing(subtract, e.units)}
	case grant:
		s.granted = true
		return []step{s.doing(setTo, e.units)}
	case settlement:
		return j.settled(e, s)
	case restore:
		return j.restored(e, s)
	}
	panic(e.action)
}

// settled returns the difference between the true cost and the estimate. Only the window of the reservation gets units back.
func (j *judge) settled(e *entry, s step) (all []step) {
	if s.bucket != e.reservation.bucket { // the estimate stays where it was charged
		return []step{s.doing(add, e.units)}
	}
	estimate := e.reservation.units
	if s.window > j.windowAt(e.reservation.from) && !j.mayMissDate() {
		estimate = min(estimate, e.units)
	}
	if e.units >= estimate {
		all = append(all, s.doing(add, e.units-estimate))
	} else {
		all = append(all, s.doing(subtract, estimate-e.units))
	}
	inFlight := period{e.reservation.from, e.to}
	bothFailed := !j.servedThroughout(inFlight) && (len(nodesDuring(j.crashes, inFlight)) > 1 || j.linksBad(inFlight))
	if bothFailed || j.mayBeOnOneCopy(e.reservation.period) {
		all = append(all, s.doing(add, estimate).only(lostReservation))
	}
	erasesID := func(other *entry) bool {
		return (other.action == reset || other.action == restore) && other.overlaps(period{e.from, j.linksGoodFrom(e.to)})
	}
	if j.isUncertain(e) && slices.ContainsFunc(j.entries, erasesID) {
		all = append(all, s.doing(add, estimate).only(noReply))
	}
	return all
}

// restored returns what a restore does to the window of s.
func (j *judge) restored(e *entry, s step) []step {
	s = s.doing(raiseTo, e.units)
	saved, certain := j.figureOf(e.source)
	switch {
	case j.mayMissDate():
		return []step{s.doubted(missedDate)}
	case !certain:
		return []step{s.doubted(noReply)}
	case saved.window == s.window:
		return []step{s}
	}
	return nil
}

// withLosses adds the rules by which faults can take a step back, or hide it for a while.
func (j *judge) withLosses(e *entry, s step) step {
	if e.action == grant { // it is in the Raft log
		return s
	}
	stored := s.period
	for _, d := range s.delays {
		stored.to = later(stored.to, d.until)
	}
	if e.outcome == fellBack {
		stored.to = j.paidAfter(e.to)
		s = s.delayed(unpaidUnits, stored.to)
		if j.mayLoseUnpaid(e.via, stored) {
			s = s.doubted(lostUnpaidUnits)
		}
	}
	// A reset, refund or restore is acknowledged only when the owner and the replica have saved it.
	confirmed := e.outcome == executed && (e.action == refund || e.action == restore)
	safeguarded := e.action == reset || confirmed
	if !safeguarded && j.ownerCrashed(period{stored.from, j.savedAfter(stored.to)}) {
		s = s.doubted(lastMoments)
	}
	switch s.operator {
	case add, raiseTo:
		if !safeguarded && j.mayBeOnOneCopy(stored) {
			s = s.delayed(awaitedUnits, j.completeAfter(j.copiedAfter(stored.to)))
		}
	case subtract:
		mayBeMissed := j.mayBeOnOneCopy(stored) || j.oldCopyMayReturn(stored) || j.newReplicaCrashed(stored)
		if !safeguarded && mayBeMissed {
			s = s.doubted(outdatedCopy)
		}
	case setTo:
	}
	if slices.ContainsFunc(j.service, func(served stay) bool { return !served.to.Before(stored.from) && j.removedWithCopy(served) }) {
		s = s.doubted(removedNode)
	}
	return s
}

// mayLoseUnpaid reports whether a node with unpaid units during p has ended, or has had a bad link to their owner.
func (j *judge) mayLoseUnpaid(node string, p period) bool {
	ended := slices.Concat(nodesDuring(j.crashes, p), nodesDuring(j.longStops, p))
	owners := nodesDuring(j.service, period{p.from.Add(-reconnectsWithin), p.to})
	return slices.Contains(ended, node) || j.removedBy(node, p.to) || j.linkBad(p, node, owners)
}

// removedWithCopy reports whether a fault has ended an owner's service, and that owner was removed while its copy was awaited.
func (j *judge) removedWithCopy(served stay) bool {
	return j.troubled(instant(served.to)) && j.removedBy(served.node, j.completeAfter(served.to))
}

// ownerCrashed reports whether a node has crashed during p that had served the slot since the beginning of p.
func (j *judge) ownerCrashed(p period) bool {
	return slices.ContainsFunc(j.crashes, func(crash stay) bool {
		return crash.overlaps(p) && slices.Contains(nodesDuring(j.service, period{p.from, crash.to}), crash.node)
	})
}

// oldCopyMayReturn reports whether a node that was away during p, or left before it had saved the changes of p, may
// have been the slot's replica again, without a new copy yet, when the owner failed.
func (j *judge) oldCopyMayReturn(p period) bool {
	p.to = j.savedAfter(j.replicatedAfter(p.to))
	return slices.ContainsFunc(j.absences, func(away stay) bool { return away.overlaps(p) && j.ownerCrashedAtReturn(away) })
}

// ownerCrashedAtReturn reports whether the owner failed before a node that was away had a new copy. If that node left
// again before it had saved one, its next return counts too.
func (j *judge) ownerCrashedAtReturn(away stay) bool {
	copied := j.replicatedAfter(away.to)
	return j.ownerCrashed(period{away.to.Add(-reconnectsWithin), copied}) || slices.ContainsFunc(j.absences, func(next stay) bool {
		return next.node == away.node && next.from.After(away.from) && next.from.Before(j.savedAfter(copied)) && j.ownerCrashedAtReturn(next)
	})
}

// newReplicaCrashed reports whether a node took the slot over with the copy on its disk, after it had crashed while it
// may just have replaced an absent replica. That copy can be from an earlier time as the replica, before p.
func (j *judge) newReplicaCrashed(p period) bool {
	return slices.ContainsFunc(j.crashes, func(crash stay) bool {
		before := period{j.unsavedAt(crash).from, crash.from.Add(-time.Millisecond)}
		if crash.from.Before(p.from) || !j.troubled(before) || slices.Contains(nodesDuring(j.service, before), crash.node) {
			return false
		}
		return slices.Contains(nodesDuring(j.service, period{crash.to, j.replicatedAfter(crash.to)}), crash.node)
	})
}

// servedThroughout reports whether one process has served the slot during all of p.
func (j *judge) servedThroughout(p period) bool {
	return slices.ContainsFunc(j.service, func(s stay) bool { return !s.from.After(p.from) && s.to.After(p.to) })
}

// mayBeOnOneCopy reports whether a fault may have ended an owner's service before the replica had a change made during p.
func (j *judge) mayBeOnOneCopy(p period) bool {
	p.to = j.copiedAfter(p.to)
	return j.troubled(p) && !j.servedThroughout(p)
}

// paidAfter returns the time by which the units that a fallback has allowed at t have reached the owner.
func (j *judge) paidAfter(t time.Time) time.Time {
	for _, s := range j.service {
		if paid := j.linksGoodFrom(later(t, s.from).Add(reconnectsWithin)); s.to.After(paid) {
			return paid
		}
	}
	return never()
}

// mayMissDate reports whether the slot's owner may not have known a new record when its billing date passed.
func (j *judge) mayMissDate() bool {
	return j.dateSetBy != nil && (j.dateSetBy.outcome == unanswered || !j.spreading(*j.dateSetBy).to.Before(j.date))
}
