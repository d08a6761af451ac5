package faults_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/tests/harness"
)

// mistake is a wrong change of a plan or of some records. After its undo, the counts must be as without it.
type mistake struct {
	name     string
	accounts []*account
	moves    bool // it selects another bucket, and not other windows
	shortens bool // its windows are not those of a quota

	subject string // a policy or client in whose history it is
	policy  string // that of its accounts meanwhile, unless it is their plan's

	made, undone request
	leavesGrants bool // the plan of the undo has a note about a grant
}

// openMistake returns the account's mistake that is not undone yet, or nil.
func (a *account) openMistake() *mistake {
	if last := len(a.mistakes) - 1; last >= 0 && a.mistakes[last].undone.outcome != executed {
		return a.mistakes[last]
	}
	return nil
}

// policy returns the name of the account's present policy, or "" if an unconfirmed change makes that uncertain.
func (a *account) policy() string {
	switch m := a.openMistake(); {
	case m != nil && m.isUnconfirmed():
		return ""
	case m != nil && m.policy != "":
		return m.policy
	}
	return a.plan.name
}

func (m *mistake) isUnconfirmed() bool {
	return m.made.outcome == unanswered || m.undone.outcome == unanswered
}

// makeMistake hits customers that have no other one.
func (o *office) makeMistake() bool {
	free := o.some(len(o.customers), func(a *account) bool { return a.openMistake() == nil })
	if len(free) == 0 {
		return false
	}
	p, few := free[0].plan, free[:min(len(free), 25)]
	whole := slices.DeleteFunc(slices.Clone(free), func(a *account) bool { return a.plan != p })
	o.serial++
	kind := o.random.IntN(5)
	if len(whole) < customersPerPlan {
		kind %= 2
	}
	var m *mistake
	switch n := o.entrance(false); kind {
	case 0:
		m = o.importWrongly(n, few, "tier", spareTier)
		m.moves, m.policy = true, spareTier
	case 1:
		m = o.importWrongly(n, few, "anchor", anchorAt(o.secondsAhead(0, 2).AddDate(-o.serial, 0, 0)))
	case 2:
		m = o.setWrongly(n, whole, fmt.Sprint(monthly, " BUCKET wrong", o.serial))
		m.moves = true
	case 3:
		m = o.setWrongly(n, whole, "ALGO fixed-window WINDOW 1s")
		m.shortens = true
	case 4:
		m = o.setWrongly(n, whole, monthly+" ZONE Asia/Tokyo")
	}
	if m.made.outcome == refused {
		return false
	}
	o.open = append(o.open, m)
	for _, a := range m.accounts {
		a.mistakes = append(a.mistakes, m)
	}
	<-time.After(spreadsWithin)
	return m.made.outcome == executed
}

func (o *office) importWrongly(n *harness.Node, accounts []*account, field, value string) *mistake {
	m := &mistake{name: "wrong " + field + " " + value, accounts: accounts, subject: accounts[0].name}
	m.made, _ = o.importRecords(n, column(field, accounts, value))
	return m
}

func (o *office) setWrongly(n *harness.Node, accounts []*account, words string) *mistake {
	p := accounts[0].plan
	m := &mistake{name: p.command(words), accounts: accounts, subject: p.name}
	o.note("%s through %s", m.name, n.Name)
	sent := time.Now()
	replies, err := exchange(o.t, n, m.name)
	m.made = request{period{sent, time.Now()}, n.Name, outcomeOf(replies, err)}
	return m
}

// undoOne first makes a mistake if there is none. It leaves an unconfirmed change alone, because that may still arrive.
func (o *office) undoOne() bool {
	if len(o.open) == 0 {
		o.makeMistake()
	}
	confirmed := slices.DeleteFunc(slices.Clone(o.open), (*mistake).isUnconfirmed)
	return len(confirmed) > 0 && o.undo(o.entrance(false), pick(o.random, confirmed))
}

// undoAll needs a healed cluster.
func (o *office) undoAll(n *harness.Node) {
	for len(o.open) > 0 {
		if m := o.open[0]; !o.undo(n, m) {
			o.t.Fatalf("the healed cluster does not undo %s", m.name)
		}
	}
}

// undo finds a mistake in the history, and undoes it. An unconfirmed mistake may be absent, or already undone.
func (o *office) undo(n *harness.Node, m *mistake) bool {
	begun := time.Now()
	changes, ok := o.changes(n, m.subject)
	if !ok {
		return false
	}
	last := slices.IndexFunc(changes, func(c adminapi.Change) bool {
		isEdit := func(e adminapi.Edit) bool { return e.Kind == "policy" || e.Kind == "record" }
		return c.TimeMS >= m.made.from.UnixMilli() && slices.ContainsFunc(c.Edits, isEdit)
	})
	q := request{period{begun, time.Now()}, n.Name, executed}
	switch {
	case last >= 0 && !strings.HasPrefix(changes[last].Action, "undo"):
		var output string
		q, output = o.subcommand(n, "undo", fmt.Sprint(changes[last].ID))
		_, notes, _ := strings.Cut(output, "Note: ")
		m.leavesGrants = m.leavesGrants || strings.Contains(notes, "grant")
	case !m.isUnconfirmed():
		o.t.Errorf("the history of %s lacks %s, or it was undone although that was refused: %+v", m.subject, m.name, changes)
	}
	if q.outcome == refused {
		return false
	}
	if m.undone.outcome == unanswered {
		q.from = m.undone.from
	}
	if m.undone = q; q.outcome == executed {
		o.open = slices.DeleteFunc(o.open, func(other *mistake) bool { return other == m })
	}
	<-time.After(spreadsWithin)
	return q.outcome == executed
}

// changes returns a part of the history, the latest first. It fails if the node notes that some may be missing.
func (o *office) changes(n *harness.Node, words ...string) (_ []adminapi.Change, ok bool) {
	q, output := o.subcommand(n, "history", append(words, "--json", "--count", "1000")...)
	var page adminapi.History
	ok = q.outcome == executed && json.Unmarshal([]byte(output), &page) == nil && len(page.Notes) == 0
	return page.Changes, ok
}

// expectResetsRecorded checks that the history has every reset that has erased units, unless a fault came before
// its node could write it.
func (o *office) expectResetsRecorded(changes []adminapi.Change, listed time.Time) {
	recorded := map[string]int{}
	for _, c := range changes {
		for _, e := range c.Edits {
			recorded[e.Name]++
		}
	}
	for _, a := range o.customers {
		j := o.history.judge(a)
		var due []period
		for _, e := range a.entries {
			queued := period{e.from, later(e.to.Add(reconnectsWithin), j.savedAfter(e.to))}
			if e.action != reset || e.outcome != executed || e.to.After(listed) || j.disturbed(queued) {
				continue
			}
			before := instant(e.from.Add(-time.Nanosecond))
			if boundsOf(stepsFor(j.steps(), figure{window: a.windowAt(e.to)}, before), before, "").least > 0 {
				due = append(due, e.period)
			}
		}
		if recorded[a.name] < len(due) {
			o.t.Errorf("the history has %d resets of %s, want those of %v", recorded[a.name], a.name, due)
		}
	}
}
