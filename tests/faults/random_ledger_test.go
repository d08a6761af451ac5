package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// The clients of TestRandomFaults write into a ledger what they have asked for, and what they have read. Whether
// a request may be lost depends on the faults that follow it, so the ledger is audited only after the run.

// period is a closed interval of time.
type period struct{ from, to time.Time }

func (p period) overlaps(other period) bool {
	return !p.from.After(other.to) && !other.from.After(p.to)
}

func (p period) String() string { return clockTime(p.from) + " to " + clockTime(p.to) }

func clockTime(t time.Time) string { return t.UTC().Format("04:05.000") }

func instant(t time.Time) period { return period{t, t} }

// never is after the end of every run.
func never() time.Time { return time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC) }

// outcome is what a reply says about its request.
type outcome string

const (
	executed   outcome = "executed"
	refused    outcome = "refused"
	unanswered outcome = "outcome unknown"
	fellBack   outcome = "allowed by the fallback"
	shutOut    outcome = "denied by the fallback"
	turnedAway outcome = "denied by a door"
)

// request is one attempt to change something.
type request struct {
	period // from sending it to its reply

	via     string // the node or gateway that got it
	outcome outcome
}

// action is what a request does to an account.
type action string

const (
	charge     action = "charge"
	settlement action = "settlement"
	refund     action = "refund"
	reset      action = "reset"
	restore    action = "restore"
	grant      action = "grant"
)

// entry is a request for one account.
type entry struct {
	request

	action action
	units  int
	bucket string // the name of the one that the request or its reply has selected, or ""

	id          string   // of a charge that is a reservation
	atDoor      bool     // of a charge: the request has a second limit, which may deny it
	returned    bool     // of a charge: its node reports that all its give-backs have arrived
	reservation *entry   // of a settlement
	once        string   // of a charge: the ID that all its attempts send with ONCE
	source      *reading // of a restore: what the backup has
}

// figure names one of the numbers of an account.
type figure struct {
	bucket  string // one of account.buckets
	window  int    // 0 until the account's billing date, and then 1
	granted bool   // the units of the grant, and not the used ones
}

// reading is a number that the cluster has reported.
type reading struct {
	period

	by       string
	bucket   string
	previous bool
	granted  bool
	units    int
}

// account is one client's quota. A mistake lets it count in another bucket.
type account struct {
	name     string
	plan     *plan
	stranger bool   // it has no record at first
	key      string // the API key whose bucket it is, if its plan is byKey

	date      time.Time // the one billing date that can pass during a run, or never
	dateSetBy *request  // the import that has created its record during the run, or nil
	switches  bool      // another billing date applies once date has passed
	mistakes  []*mistake

	entries  []*entry
	readings []*reading
}

func (a *account) windowAt(t time.Time) int {
	if t.Before(a.date) {
		return 0
	}
	return 1
}

// quotaLedger holds the accounts of a run.
type quotaLedger struct {
	mu       sync.Mutex // guards the entries of all accounts
	accounts []*account
}

func (l *quotaLedger) enter(a *account, e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.outcome != refused {
		a.entries = append(a.entries, e)
	}
}

// operator says how a step changes a figure.
type operator int

const (
	add      operator = iota
	subtract          // down to 0
	setTo
	raiseTo
)

// step is a change of a figure. Unless a rule says otherwise, it happens exactly once, before its reply.
type step struct {
	period
	figure

	operator operator
	units    int
	expected bool // without it, the step happens only if a rule allows that
	passes   bool // it has no effect after its period

	doubts []rule  // each allows the step to happen or not
	delays []delay // each allows it to happen later
}

type delay struct {
	rule  rule
	until time.Time
}

// bounds are the least and the most that a figure may be.
type bounds struct{ least, most int }

func (b bounds) contain(units int) bool { return b.least <= units && units <= b.most }

// attempt is a step that has begun before a reading has ended.
type attempt struct {
	period

	operator operator
	units    int
	certain  bool
	rivals   []*attempt // those that may come before or after it, if their order matters
}

// stepsFor returns the steps that a reading of a figure during at may show.
func stepsFor(all []step, f figure, at period) (steps []*step) {
	for i := range all {
		if s := &all[i]; s.figure == f && !s.from.After(at.to) && (!s.passes || !s.to.Before(at.from)) {
			steps = append(steps, s)
		}
	}
	return steps
}

// rulesOf returns the rules that apply to one of the steps.
func rulesOf(steps []*step) map[rule]bool {
	rules := map[rule]bool{}
	for _, s := range steps {
		for _, r := range s.doubts {
			rules[r] = true
		}
		for _, d := range s.delays {
			rules[d.rule] = true
		}
	}
	return rules
}

// boundsOf returns what a reading during at may show after its steps, if the rule without did not exist.
func boundsOf(steps []*step, at period, without rule) bounds {
	type moment struct {
		time.Time

		attempt *attempt
		ends    bool
	}
	var begins, ends []moment
	for _, a := range attemptsOf(steps, without) {
		begins = append(begins, moment{a.from, a, false})
		if a.certain && a.to.Before(at.from) {
			ends = append(ends, moment{a.to, a, true})
		}
	}
	moments := append(begins, ends...)
	slices.SortStableFunc(moments, func(a, b moment) int { return a.Compare(b.Time) })
	var b bounds
	for _, m := range moments {
		if m.ends {
			b.narrow(m.attempt)
		} else {
			b.widen(m.attempt)
		}
	}
	return bounds{max(b.least, 0), b.most}
}

func attemptsOf(steps []*step, without rule) (all []*attempt) {
	for _, s := range steps {
		doubtful := slices.ContainsFunc(s.doubts, func(r rule) bool { return r != without })
		if !s.expected && !doubtful {
			continue
		}
		a := &attempt{period: s.period, operator: s.operator, units: s.units, certain: !doubtful}
		for _, d := range s.delays {
			if d.rule != without && d.until.After(a.to) {
				a.to = d.until
			}
		}
		all = append(all, a)
	}
	for _, a := range all {
		if a.operator == add {
			continue
		}
		for _, other := range all {
			if other != a && other.overlaps(a.period) {
				a.rivals = append(a.rivals, other)
				if other.operator == add {
					other.rivals = append(other.rivals, a)
				}
			}
		}
	}
	return all
}

// rivalUnits returns the sum of the units of the rivals with one of the operators.
func (a *attempt) rivalUnits(operators ...operator) (sum int) {
	for _, rival := range a.rivals {
		if slices.Contains(operators, rival.operator) {
			sum += rival.units
		}
	}
	return sum
}

// hasRival reports whether a rival has one of the operators.
func (a *attempt) hasRival(operators ...operator) bool {
	return slices.ContainsFunc(a.rivals, func(rival *attempt) bool { return slices.Contains(operators, rival.operator) })
}

// widen allows for an attempt that has begun.
func (b *bounds) widen(a *attempt) {
	switch a.operator {
	case add:
		b.most += a.units
	case subtract:
		b.least -= a.units
	case setTo:
		b.least, b.most = min(b.least, a.units), max(b.most, a.units)
	case raiseTo:
		b.most = max(b.most, a.units+a.rivalUnits(add))
	}
}

// narrow demands an attempt that has certainly happened, as far as no rival can have reversed it.
func (b *bounds) narrow(a *attempt) {
	switch a.operator {
	case add:
		if !a.hasRival(setTo) {
			b.least += a.units
		}
	case subtract:
		if !a.hasRival(setTo, raiseTo) {
			b.most = min(b.most, max(b.most-a.units, a.rivalUnits(add)))
		}
	case setTo:
		if b.most = min(b.most, a.units+a.rivalUnits(add, setTo, raiseTo)); !a.hasRival(setTo) {
			b.least = a.units - a.rivalUnits(subtract)
		}
	case raiseTo:
		// The rivals that add are counted when they end, but may have come first.
		if !a.hasRival(setTo, subtract) {
			b.least = max(b.least, a.units-a.rivalUnits(add))
		}
	}
}

// figureOf returns what a reading is about. It is false if that is not certain, or not in the ledger.
func (a *account) figureOf(r *reading) (_ figure, ok bool) {
	f := figure{bucket: r.bucket, window: a.windowAt(r.from), granted: r.granted}
	ok = f.window == a.windowAt(r.to)
	if r.previous {
		f.window--
	}
	return f, ok
}

// audit compares every reading with its bounds, and describes the accounts that have a wrong one.
func (l *quotaLedger) audit(h *history, results *results) (wrong []string) {
	for _, a := range l.accounts {
		j := h.judge(a)
		wrong = append(wrong, j.strayRequests()...)
		all := j.steps()
		for _, r := range a.readings {
			f, ok := a.figureOf(r)
			if !ok {
				continue
			}
			steps := stepsFor(all, f, r.period)
			b := boundsOf(steps, r.period, "")
			results.countReading(b.least == b.most)
			if !b.contain(r.units) {
				wrong = append(wrong, j.describe(r, b))
				break
			}
			for rule := range rulesOf(steps) {
				if b.least < b.most && !boundsOf(steps, r.period, rule).contain(r.units) {
					results.countRule(rule)
				}
			}
		}
	}
	return wrong
}

// describe tells the story of an account up to a wrong reading.
func (j *judge) describe(r *reading, b bounds) string {
	var text strings.Builder
	what := map[bool]string{false: "used", true: "granted"}[r.granted] + map[bool]string{true: " in the previous window"}[r.previous]
	fmt.Fprintf(&text, "%s in %s: %s at %s shows ", j.name, r.bucket, r.by, r.period)
	fmt.Fprintf(&text, "%d units %s, want %d to %d", r.units, what, b.least, b.most)
	if j.date.Before(never()) {
		fmt.Fprintf(&text, "\n  billing date %s, set by %v, followed by another: %t", clockTime(j.date), j.dateSetBy, j.switches)
	}
	for _, s := range j.service {
		fmt.Fprintf(&text, "\n  %s served by %s", s.period, s.node)
	}
	for _, m := range j.mistakes {
		fmt.Fprintf(&text, "\n  %s: made %v, undone %v", m.name, m.made, m.undone)
	}
	for _, e := range j.entries {
		var rules strings.Builder
		for _, s := range j.stepsOf(e) {
			for _, doubt := range s.doubts {
				fmt.Fprintf(&rules, "; %s", doubt)
			}
			for _, d := range s.delays {
				fmt.Fprintf(&rules, "; %s until %s", d.rule, clockTime(d.until))
			}
		}
		routine := e.units == 1 && (b.most-r.units > 50 || e.outcome == executed && rules.Len() == 0)
		if !e.from.After(r.to) && !routine {
			fmt.Fprintf(&text, "\n  %s %s %d in %q through %s: %s%s", e.period, e.action, e.units, e.bucket, e.via, e.outcome, &rules)
		}
	}
	return text.String()
}
