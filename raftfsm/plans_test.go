package raftfsm

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// planner makes changes by ada at a time, and plans undos then.
type planner struct {
	*machine
	t   *testing.T
	now int64
}

const (
	aMonth = `"window": "1mo", "algo": "fixed-window"`
	aDay   = policy.QuotaWindow
)

// newPlanner starts without a history, with the quota p, a quota for the tier pro, and the client acme.
func newPlanner(t *testing.T) *planner {
	t.Helper()
	p := &planner{newMachine(t), t, changeTime}
	p.must(PolicySet{Rule: p.rule("p", aMonth)})
	p.must(PolicySet{Rule: p.rule("pro", aMonth+`, "tier": "pro"`)})
	p.must(RecordsChange{Changes: []policy.RecordChange{{Name: "acme", Anchor: new("2001-01-15")}}, Now: changeTime - aDay})
	return p
}

func (p *planner) rule(name, fields string) *policy.Rule {
	return rule(p.t, name, `"limit": 1000, `+fields)
}

func (p *planner) change(c userChange) {
	p.must(signed{history.Origin{Time: p.now, User: "ada"}, c})
}

func (p *planner) set(fields string)            { p.change(PolicySet{Rule: p.rule("p", fields)}) }
func (p *planner) record(c policy.RecordChange) { p.change(recordsOf(c)) }

func (p *planner) plan(id uint64) history.Plan {
	h := p.View().History()
	change, _ := h.Log.Get(id)
	return h.Reverse(change, p.now)
}

// anchor changes the date of acme, as a node proposes it.
func (p *planner) anchor(anchor string) {
	c := policy.RecordChange{Name: "acme", Anchor: &anchor}
	c.Until = p.View().Policies.DateWaitsUntil(&c, p.now)
	p.change(RecordsChange{Changes: []policy.RecordChange{c}, Now: p.now})
}

func (p *planner) undo(id uint64) {
	plan := p.plan(id)
	p.change(undo{id, p.now, plan.Edits, plan.Waits})
}

func TestPlansSayWhatBecomesOfCounts(t *testing.T) {
	const typo = `"window": "1s", "algo": "fixed-window"`
	const stay, waits = "stay where they were charged", "returns only when"
	for name, c := range map[string]struct {
		changes          func(*planner) // the plan is for the first
		windows, buckets bool
		notes            []string
	}{
		"window":            {func(p *planner) { p.set(typo) }, true, false, []string{stay}},
		"zone":              {func(p *planner) { p.set(aMonth + `, "zone": "Asia/Tokyo"`) }, true, false, []string{stay}},
		"bucket":            {func(p *planner) { p.set(aMonth + `, "bucket": "other"`) }, false, true, []string{stay}},
		"deleted policy":    {func(p *planner) { p.change(PolicyDelete{Name: "p"}) }, false, false, []string{stay}},
		"tier":              {func(p *planner) { p.record(policy.RecordChange{Name: "acme", Tier: new("pro")}) }, false, false, []string{stay}},
		"deleted record":    {func(p *planner) { p.record(policy.RecordChange{Name: "acme", Delete: true}) }, false, false, []string{stay}},
		"limit":             {func(p *planner) { p.change(PolicySet{Rule: rule(p.t, "p", `"limit": 5, `+aMonth)}) }, false, false, nil},
		"a date that waits": {func(p *planner) { p.anchor("2001-01-10") }, false, false, nil},
		"a date that applies": {func(p *planner) {
			p.anchor("2001-01-10")
			p.now += 7 * aDay
		}, false, false, []string{waits}},
		"a date of an earlier release": {
			func(p *planner) { p.record(policy.RecordChange{Name: "acme", Anchor: new("2001-01-10")}) }, true, false, []string{stay},
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlanner(t)
			c.changes(p)
			plan := p.plan(1)
			if !slices.EqualFunc(plan.Notes, c.notes, strings.Contains) || plan.ChangesWindows != c.windows || plan.ChangesBuckets != c.buckets {
				t.Errorf("got %+v, want the notes %q", plan, c.notes)
			}
		})
	}
}

// The date changes from the 15th to the 10th on September 9, and back a week later.
func TestGoldenFormerDates(t *testing.T) {
	p := newPlanner(t)
	p.anchor("2001-01-10")
	p.now += 7 * aDay
	p.undo(1)
	v := checkGoldenSnapshot(t, p.machine, "former-dates")
	got, _ := v.Policies.Records().Get("acme")
	day := func(month time.Month, day int) int64 {
		return time.Date(2001, month, day, 0, 0, 0, 0, time.UTC).UnixNano()
	}
	want := policy.Record{
		Name: "acme", Version: got.Version, Anchor: "2001-01-15", Former: "2001-01-10", AnchorSince: day(9, 15), Until: day(10, 10),
	}
	if !reflect.DeepEqual(got, want) || v.UsedLevel() != quotaLevel {
		t.Errorf("got %+v at level %d, want %+v", got, v.UsedLevel(), want)
	}
	if v.UnreadablePolicy(quotaLevel-1) == "" {
		t.Error("a gateway that cannot read former dates would get them")
	}
}

func TestSnapshotWithDetoursOpens(t *testing.T) {
	v := restored(t, readGolden(t, "testdata/snapshots/detours"), 5).View()
	if v.Policies.Get("p").Months != 1 || len(historyLines(v)) != 3 {
		t.Errorf("got %+v and %q", v.Policies.Get("p"), historyLines(v))
	}
}
