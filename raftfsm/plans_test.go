package raftfsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// planner makes changes by ada at a time, and plans undos then.
type planner struct {
	*machine
	t   *testing.T
	now int64
}

const aMonth = `"window": "1mo", "algo": "fixed-window"`

// newPlanner starts without a history, with the quota p, quotas for the tiers pro and team, and the client acme.
func newPlanner(t *testing.T) *planner {
	t.Helper()
	p := &planner{newMachine(t), t, changeTime}
	p.must(PolicySet{Rule: p.rule("p", aMonth)})
	p.must(PolicySet{Rule: p.rule("pro", aMonth+`, "tier": "pro"`)})
	p.must(PolicySet{Rule: p.rule("team", aMonth+`, "tier": "team", "per": ["client", "team"], "attr": {"team": "red"}`)})
	p.must(recordsOf(policy.RecordChange{Name: "acme", Anchor: new("2001-01-15"), AddKeys: []policy.KeyHash{{1}}}))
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

func (p *planner) anchor(client, anchor string) {
	p.record(policy.RecordChange{Name: client, Anchor: &anchor})
}

func (p *planner) rename() {
	view := p.View().Policies
	p.change(PolicyReplace{Rules: []*policy.Rule{view.Get("pro"), p.rule("q", aMonth), view.Get("team")}})
}

func (p *planner) grant(client, name string) {
	g, err := p.View().Policies.NewGrant(client, name, 500, p.now)
	if err != nil {
		p.t.Fatal(err)
	}
	p.change(GrantSet{g})
}

func (p *planner) plan(id uint64) history.Plan {
	h := p.View().History()
	change, _ := h.Log.Get(id)
	return h.Reverse(change, p.now)
}

func (p *planner) undo(id uint64) { p.change(undo{id, p.now, p.plan(id).Edits}) }

func TestPlansSayWhichCountsReturn(t *testing.T) {
	const typo, hour = `"window": "1s", "algo": "fixed-window"`, 3600e9
	const returns, lost = "policy p return, with", "policy p do not return, because "
	const stay = "count again, but those used since stay in the bucket"
	twice := func(mistake func(*planner)) func(*planner) {
		return func(p *planner) {
			mistake(p)
			p.undo(1)
			mistake(p)
		}
	}
	window := func(p *planner) { p.set(typo) }
	bucket := func(p *planner) { p.set(aMonth + `, "bucket": "other"`) }
	anchor := func(p *planner) { p.anchor("acme", "2001-01-10") }
	tier := func(p *planner) { p.record(policy.RecordChange{Name: "acme", Tier: new("pro")}) }
	again := []string{"change 2 has undone this change already", "rlserver undo 3 instead"}
	for name, c := range map[string]struct {
		changes func(*planner) // the plan is for the first
		moves   bool
		notes   []string
	}{
		"window":                    {window, true, []string{returns}},
		"bucket":                    {bucket, true, []string{returns}},
		"name":                      {(*planner).rename, true, []string{returns}},
		"anchor":                    {anchor, true, []string{"client acme return, with"}},
		"tier":                      {tier, true, []string{"client acme return, with"}},
		"window again":              {twice(window), false, again},
		"bucket again":              {twice(bucket), true, again},
		"anchor again":              {twice(anchor), true, again},
		"tier again":                {twice(tier), true, again},
		"undone":                    {func(p *planner) { window(p); p.undo(1) }, false, again[:1]},
		"again, and then otherwise": {func(p *planner) { twice(window)(p); p.set(`"window": "2s"`) }, false, again},
		"again, and undone in vain": {func(p *planner) { twice(window)(p); p.undo(1) }, false, again},
		"put back by hand":          {func(p *planner) { window(p); p.set(aMonth) }, true, []string{returns}},
		"too old":                   {func(p *planner) { window(p); p.now += 24*hour + 1 }, false, []string{lost + "the change is over"}},
		"pushed out": {func(p *planner) {
			for day := range 9 {
				p.anchor("acme", fmt.Sprint("2001-01-2", day))
			}
		}, true, []string{"client acme do not return, because they are not kept"}},
		"new record": {func(p *planner) { p.anchor("new", "2001-01-10") }, true, []string{"no count is kept for a new record"}},
		"PER":        {func(p *planner) { p.set(aMonth + `, "per": ["org"]`) }, true, []string{stay}},
		"prefix":     {func(p *planner) { p.set(aMonth + `, "prefix4": 24`) }, false, []string{stay}},
		"tier with another PER": {
			func(p *planner) {
				p.record(policy.RecordChange{Name: "acme", Tier: new("team"), Attrs: map[string]string{"team": "red"}})
			}, false, nil, // both quotas apply
		},
		"deleted policy": {func(p *planner) { p.change(PolicyDelete{Name: "p"}) }, true, []string{"those used since do not count"}},
		"deleted record": {
			func(p *planner) { p.record(policy.RecordChange{Name: "acme", Delete: true}) },
			true,
			[]string{"client acme return, with", "only by an API key"},
		},
		"limit": {
			func(p *planner) { p.change(PolicySet{Rule: rule(p.t, "p", `"limit": 5, `+aMonth)}) },
			false,
			[]string{"policy p stay as they are"},
		},
		"new quota": {
			func(p *planner) { p.change(PolicySet{Rule: p.rule("n", aMonth+`, "scope": "n"`)}) },
			true,
			[]string{"policy n end"},
		},
		"no quota": {func(p *planner) { p.change(PolicySet{Rule: p.rule("n", typo+`, "scope": "n"`)}) }, false, nil},
		"domain": {func(p *planner) {
			p.must(DomainReplace{Domains: domains(p.t, "domain: d\n")})
			p.change(DomainReplace{})
		}, false, []string{"no counts are kept for Envoy's domains"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlanner(t)
			c.changes(p)
			if plan := p.plan(1); !slices.EqualFunc(plan.Notes, c.notes, strings.Contains) || plan.MovesCounts != c.moves {
				t.Errorf("got %q and MovesCounts %v, want %q", plan.Notes, plan.MovesCounts, c.notes)
			}
		})
	}
}

func TestPlanOfAnImportIsShort(t *testing.T) {
	p := newPlanner(t)
	var first, second []policy.RecordChange
	for i := range 1000 {
		first = append(first, policy.RecordChange{Name: fmt.Sprint("c", i)})
		second = append(second, policy.RecordChange{Name: fmt.Sprint("c", i), Tier: new("pro"), Anchor: new("2001-01-10")})
	}
	p.must(recordsOf(first...))
	p.change(recordsOf(second...))
	want := []string{"the counts of client c0, client c1, client c2 and 997 more return"}
	if got := p.plan(1).Notes; !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q", got)
	}
}

func TestPlansNameGrantsThatDoNotFollow(t *testing.T) {
	const command = "rlserver grant acme 500 --policy p"
	bucket := func(p *planner) { p.set(aMonth + `, "bucket": "other"`) }
	tier := func(p *planner) { p.record(policy.RecordChange{Name: "acme", Tier: new("pro")}) }
	for name, c := range map[string]struct {
		mistake        func(*planner)
		client, policy string // of the grant
		want           string
	}{
		"bucket":         {bucket, "acme", "p", command},
		"name":           {(*planner).rename, "acme", "q", command},
		"tier":           {tier, "acme", "pro", command},
		"window":         {func(p *planner) { p.set(`"window": "1s", "algo": "fixed-window"`) }, "acme", "p", command},
		"earlier anchor": {func(p *planner) { p.anchor("acme", "2001-01-10") }, "acme", "p", command},
		"later anchor":   {func(p *planner) { p.anchor("acme", "2001-01-20") }, "acme", "p", ""},
		"another client": {tier, "other", "pro", ""},
		"another policy": {bucket, "acme", "pro", ""},
		"a shell's word": {bucket, "$(x)", "p", "rlserver grant CLIENT 500 --policy p"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPlanner(t)
			c.mistake(p)
			p.grant(c.client, c.policy)
			p.now += 60e9
			plan := p.plan(1)
			plan.NameGrants(func(history.Edit) bool { return false })
			unnamed := strings.Join(plan.Notes, "\n")
			if strings.Contains(unnamed, "grants") != (c.want != "") || strings.Contains(unnamed, "500") {
				t.Errorf("a user who does not see the grant gets %q", unnamed)
			}
			plan.NameGrants(func(history.Edit) bool { return true })
			if named := strings.Join(plan.Notes, "\n"); !strings.HasSuffix(named, c.want) || c.want == "" && named != unnamed {
				t.Errorf("got %q, want %q", named, c.want)
			}
		})
	}
}
