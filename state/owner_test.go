package state

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const (
	minute      = 60 * second
	month       = "p WINDOW 1mo"
	billingDate = "2026-01-20T12:00"
)

// owner is a store with the policies of its node. All requests are of the client c, in slot 0.
type owner struct {
	*Store

	t      testing.TB
	now    int64
	view   *policy.View
	before []*policy.View // the view before each change

	changedAt []int64
}

func newOwner(tb testing.TB, policies string) *owner {
	tb.Helper()
	o := newUncheckedOwner(tb, policies)
	tb.Cleanup(func() {
		o.Gaps.Set(0, nil, o.now)
		checkStore(tb, o.Store)
	})
	return o
}

// newUncheckedOwner is for tests that need too many owners to keep them until their end.
func newUncheckedOwner(tb testing.TB, policies string) *owner {
	tb.Helper()
	o := &owner{t: tb, now: january(10), view: new(policy.View)}
	o.Store = newStore(tb, func(c *Config) { c.Collect = ForReplica })
	o.UsePolicies(func() *policy.View { return o.view })
	o.apply(policies)
	o.record("pro", billingDate)
	o.wait(second)
	return o
}

func (o *owner) must(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatal(err)
	}
}

var policyWords = policy.Words()

// rules compiles policies, which are separated by semicolons and have the syntax of RL.POLICY.SET.
func (o *owner) rules(text string) (all []*policy.Rule) {
	for line := range strings.SplitSeq(text, ";") {
		fields := strings.Fields(line)
		p := policy.Policy{Name: fields[0], Limit: 1000, Algorithm: limit.FixedWindow, Force: true}
		for i := 1; i < len(fields); i += 2 {
			for _, word := range policyWords {
				if word.Name == fields[i] {
					o.must(word.Set(&p, [][]byte{[]byte(fields[i+1])}))
				}
			}
		}
		rule, err := policy.Compile(p, limit.DefaultBounds())
		o.must(err)
		all = append(all, rule)
	}
	return all
}

// change replaces the policies or sets the record, and returns the ID of the change.
func (o *owner) change(rules []*policy.Rule, record *policy.RecordChange, undoes uint64) uint64 {
	o.before = append(o.before, o.view)
	id, e := uint64(len(o.before)), policy.Edit{At: o.now}
	if o.changedAt = append(o.changedAt[:id-1], o.now); undoes != 0 {
		e.UndoesAt = o.changedAt[undoes-1]
	}
	changes := o.view.Diff(rules, record != nil)
	for _, c := range changes {
		e.Policies = append(e.Policies, c.Name)
	}
	next, err := o.view.Apply(changes, id)
	o.must(err)
	if record != nil {
		records := next.Records().Copy()
		record.Until = next.DateWaitsUntil(record, o.now)
		_, err = records.Apply(record, id, o.now)
		o.must(err)
		next, e.Clients = next.WithRecords(records), []string{"c"}
	}
	o.view = next.Edited(o.view, e)
	return id
}

func (o *owner) apply(policies string) uint64 { return o.change(o.rules(policies), nil, 0) }

// record sets the client's record, or deletes it if tier is empty.
func (o *owner) record(tier, anchor string) uint64 {
	return o.change(nil, recordChange(tier, anchor), 0)
}

// recordAnew replaces the client's record with a new one, whose date applies at once.
func (o *owner) recordAnew(anchor string) {
	o.record("", "")
	o.record("pro", anchor)
}

func recordChange(tier, anchor string) *policy.RecordChange {
	if tier == "" {
		return &policy.RecordChange{Name: "c", Delete: true}
	}
	return &policy.RecordChange{Name: "c", Tier: &tier, Anchor: &anchor}
}

func (o *owner) undo(id uint64) {
	before, after := o.before[id-1], append(o.before, o.view)[id]
	if before.Records() != after.Records() {
		old, _ := before.Records().Get("c")
		o.change(nil, recordChange(old.Tier, old.Anchor), id)
		return
	}
	var rules []*policy.Rule
	for rule := range before.From("") {
		rules = append(rules, rule)
	}
	o.change(rules, nil, id)
}

// wait lets time pass, and does what a node does in the background.
func (o *owner) wait(ns int64) {
	for _, step := range []int64{1000, ns - 1000} {
		o.now += step
		o.Schedules.Follow(o.view, o.now)
		o.Plans.Follow(func() int64 { return o.now }, func(uint16) bool { return true })
		o.sweepSlot(&o.slots[0], o.now, second, &SweepResult{}, new(yield.Slice))
	}
}

// askBy returns the bucket that a node with the given policies charges.
func (o *owner) askBy(view *policy.View) Ask {
	about := &policy.Request{Client: []byte("c"), Now: o.now}
	view.Identify(about)
	rule := view.Resolve(about, nil)[0].Rule
	ask := Ask{Key: rule.Bucket(nil, about), Spec: rule.Spec, Policy: rule.Ref(), Strict: rule.Strict(), Foreign: view != o.view}
	view.Personalize(&ask, rule, about)
	return ask
}

func (o *owner) ask() Ask { return o.askBy(o.view) }

func (o *owner) decideBy(view *policy.View, req limit.Request) limit.Decision {
	out := make([]limit.Decision, 1)
	_, err := o.DecideAll([]Ask{o.askBy(view)}, req, o.now, out)
	o.must(err)
	return out[0]
}

func (o *owner) charge(units int64) limit.Decision { return o.decideBy(o.view, take(units)) }

func (o *owner) expectUsed(want int64) {
	o.t.Helper()
	if d := o.charge(0); d.Limit-d.Remaining != want {
		o.t.Errorf("got %+v, want %d used units", d, want)
	}
}

func (o *owner) copy() (all []Record) {
	o.Records(0, o.now, o.appendTo(&all))
	return all
}

// changes returns what the replica has not read yet.
func (o *owner) changes() (all []Record) {
	o.Changes.Changed(ForReplica, 0, o.now, o.appendTo(&all))
	return all
}

func (o *owner) appendTo(all *[]Record) Visit {
	return func(_ int64, records []Record) {
		for _, r := range records {
			r.Key = bytes.Clone(r.Key)
			*all = append(*all, *r.clone(o.now))
		}
	}
}

// load replaces the buckets, as a restart, a handover or a takeover does.
func (o *owner) load(records []Record) {
	o.Install(0, append([]Record{{Gone: true, All: true}}, records...), o.now, 0)
}
