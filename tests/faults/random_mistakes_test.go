package faults_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/tests/harness"
)

// mistake is a wrong change of a plan or of some records. Its undo restores only the configuration, so all units stay
// in the bucket that was charged. A wrong billing date changes no count.
type mistake struct {
	name     string
	accounts []*account
	subject  string // a policy or client in whose history it is
	bucket   string // that of its accounts meanwhile, or "" for a wrong billing date
	version  int64  // of the wrong policy, if that is confirmed

	made, undone request
}

// ofPolicy reports whether m has given a plan another BUCKET.
func (m *mistake) ofPolicy() bool { return m.bucket != "" && m.bucket != spareTier }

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
	case m != nil && m.bucket == spareTier:
		return spareTier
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
	p := free[0].plan
	whole := slices.DeleteFunc(slices.Clone(free), func(a *account) bool { return a.plan != p })
	kind := o.random.IntN(4)
	if len(whole) < customersPerPlan {
		kind %= 2
	}
	var m *mistake
	switch n := o.entrance(false); kind {
	case 0:
		m = o.importWrongly(n, free, "tier", spareTier)
		m.bucket = spareTier
	case 1:
		m = o.importWrongDate(n, free)
	default:
		m = o.setWrongBucket(n, whole)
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

// importWrongly changes the records of some of the accounts. It creates none.
func (o *office) importWrongly(n *harness.Node, accounts []*account, field, value string) *mistake {
	accounts = slices.DeleteFunc(accounts, func(a *account) bool { return !a.hasRecord() })
	if len(accounts) == 0 {
		return &mistake{made: request{outcome: refused}}
	}
	m := &mistake{name: "wrong " + field + " " + value, accounts: accounts[:min(len(accounts), 25)], subject: accounts[0].name}
	m.made, _ = o.importRecords(n, column(field, m.accounts, value))
	return m
}

func (o *office) setWrongBucket(n *harness.Node, accounts []*account) *mistake {
	p := accounts[0].plan
	m := &mistake{accounts: accounts, subject: p.name, bucket: p.wrongBucket()}
	m.name = p.commandWith(p.words, fmt.Sprint(wrongOverage)) + " BUCKET " + m.bucket
	var reply string
	m.made, reply = o.setPolicy(n, m.name)
	if m.made.outcome == executed {
		m.version, p.lastMistake = harness.NumberAfter(reply, ":"), m
	}
	return m
}

func (o *office) setPolicy(n *harness.Node, command string) (_ request, reply string) {
	sent := time.Now()
	replies, err := exchange(o.t, n, command)
	o.note("%s through %s, since %s: %q, %v", command, n.Name, clockTime(sent), replies, err)
	return request{period{sent, time.Now()}, n.Name, outcomeOf(replies, err)}, strings.Join(replies, "")
}

// tryOtherWindows tries to change what the used bucket of a plan counts. It reports whether the refusal names the remedy.
func (o *office) tryOtherWindows() bool {
	chosen := o.some(1, func(a *account) bool { return o.bucketOf(a.plan) == a.plan.name })
	if len(chosen) == 0 {
		return false
	}
	p := chosen[0].plan
	command := pick(o.random, []string{
		p.commandWith("ALGO fixed-window WINDOW 1d", p.overage),
		p.commandWith(monthly+" ZONE Asia/Tokyo", p.overage),
		p.commandWith(monthly+" ANCHOR 2000-01-15", p.overage),
		p.commandWith(monthly+" PER client,region", p.overage),
		p.commandWith(monthly+" PREFIX4 24", p.overage),
		(&plan{name: p.name}).commandWith("ALGO fixed-window WINDOW 1s", ""),
		(&plan{name: p.name}).commandWith("ALGO sliding-window WINDOW 30d", ""),
	})
	q, reply := o.setPolicy(o.entrance(false), command+pick(o.random, []string{"", " BUCKET " + p.name}))
	if q.outcome == executed {
		o.t.Errorf("at %s, %s has accepted %s", q.period, q.via, command)
	}
	return strings.Contains(reply, "BUCKET")
}

// storedPolicy returns what RL.POLICY.GET shows, without the version.
func (o *office) storedPolicy(n *harness.Node, p *plan) string {
	reply, _ := o.send(n, "RL.POLICY.GET "+p.name) // the caller compares it
	return regexp.MustCompile(`version :\d+`).ReplaceAllString(reply, "")
}

// undoOne first makes a mistake if there is none. It leaves an unconfirmed change alone, because that may still arrive.
func (o *office) undoOne() bool {
	if len(o.open) == 0 {
		o.makeMistake()
	}
	confirmed := slices.DeleteFunc(slices.Clone(o.open), (*mistake).isUnconfirmed)
	return len(confirmed) > 0 && o.undo(o.entrance(false), pick(o.random, confirmed))
}

// undoAll needs a healed cluster. It also finds a change of windows that was stored without a reply.
func (o *office) undoAll(n *harness.Node) {
	for len(o.open) > 0 {
		if m := o.open[0]; !o.undo(n, m) {
			o.t.Fatalf("the healed cluster does not undo %s", m.name)
		}
	}
	for _, p := range o.plans {
		if stored := o.storedPolicy(n, p); stored != p.stored {
			o.t.Errorf("after all undos, a policy is %s, want %s", stored, p.stored)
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
		q, _ = o.subcommand(n, "undo", fmt.Sprint(changes[last].ID))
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
			if boundsOf(stepsFor(j.steps(), figure{bucket: e.bucket, window: a.windowAt(e.to)}, before), before, "").least > 0 {
				due = append(due, e.period)
			}
		}
		if recorded[a.name] < len(due) {
			o.t.Errorf("the history has %d resets of %s, want those of %v", recorded[a.name], a.name, due)
		}
	}
}
