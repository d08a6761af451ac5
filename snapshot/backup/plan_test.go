package backup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// expectPlan checks what plan writes and notes, without and with Force.
func expectPlan(t *testing.T, plan func(*Planner) []string, careful, forced []string) {
	t.Helper()
	for force, want := range map[bool][]string{false: careful, true: forced} {
		p := &Planner{Force: force, Now: now, Bounds: limit.Bounds{MaxLog: 100}, Report: &Report{}}
		got := append(plan(p), p.Report.Notes...)
		if diff := cmp.Diff(want, append(got, fmt.Sprintf("%+v", p.Report.Total()))); diff != "" {
			t.Errorf("force %v (-want +got):\n%s", force, diff)
		}
	}
}

func TestPlanPolicies(t *testing.T) {
	const past, future = "2020-01-01T00:00:00Z", "2040-01-01T00:00:00Z"
	live := viewOf(`{name: same, limit: 1, window: 1s}, {name: changed, limit: 2, window: 1s}, {name: newer, limit: 0},
		{name: free, limit: 1, window: 1h, bucket: quota, tier: free}, {name: stale, limit: 0, expires: ` + past + `}`)
	saved := viewOf(`{name: same, limit: 1, window: 1s}, {name: changed, limit: 1, window: 1s}, {name: missing, limit: 0},
		{name: free, limit: 1, window: 1d, bucket: quota, tier: free}, {name: pro, limit: 9, window: 1d, bucket: quota, tier: pro},
		{name: over, limit: 0, expires: ` + past + `}, {name: stale, limit: 0, expires: ` + future + `},
		{name: long, limit: 101, window: 1s, algo: sliding-log}`)
	const tooLong = `policy "long" cannot be restored: LIMIT must be at most 100 with sliding-log, got 101: ` +
		"use sliding-window instead"
	expectPlan(t, func(p *Planner) (names []string) {
		for _, c := range p.Policies(live, slices.Collect(saved.From(""))) {
			names = append(names, c.Name)
		}
		return names
	}, []string{
		"missing", "stale",
		`policy "changed" differs, and stays as it is: LIMIT 2 -> 1`, tooLong,
		`policy "free" differs, and stays as it is: WINDOW 1h -> 1d`,
		`policy "pro" cannot be restored: policy pro: WINDOW must be as in policy "free", which shares the bucket ` +
			`"quota" and has WINDOW 1h; got WINDOW 1d. A file can change all permanent policies of a bucket at once`,
		"{Added:2 Replaced:0 Same:1 Kept:2 Ended:1 Refused:2}",
	}, []string{
		"changed", "free", "missing", "pro", "stale",
		`policy "changed" differs, and the backup's version wins: LIMIT 2 -> 1`, tooLong,
		`policy "free" differs, and the backup's version wins: WINDOW 1h -> 1d`,
		"{Added:3 Replaced:2 Same:1 Kept:0 Ended:1 Refused:1}",
	})
}

func TestPlanDomains(t *testing.T) {
	domains := func(texts ...string) (all []*envoyconfig.Domain) {
		for _, text := range texts {
			all = append(all, must(envoyconfig.Compile("domain: "+text+"\n")))
		}
		return all
	}
	live := envoyconfig.NewSet(domains("same", "changed # later", "newer"))
	expectPlan(t, func(p *Planner) (names []string) {
		for _, d := range p.Domains(live, domains("same", "changed", "missing")) {
			names = append(names, d.Name)
		}
		return names
	}, []string{
		"missing", `domain "changed" differs, and stays as it is: its text`,
		"{Added:1 Replaced:0 Same:1 Kept:1 Ended:0 Refused:0}",
	}, []string{
		"changed", "missing", `domain "changed" differs, and the backup's version wins: its text`,
		"{Added:1 Replaced:1 Same:1 Kept:0 Ended:0 Refused:0}",
	})
}

func TestPlanClients(t *testing.T) {
	live := recordsOf(
		policy.RecordChange{Name: "same", Tier: new("pro"), AddKeys: keyHashes("a")},
		policy.RecordChange{Name: "changed", Tier: new("pro"), AddKeys: keyHashes("b")},
		policy.RecordChange{Name: "heir", AddKeys: keyHashes("c")},
	)
	expectPlan(t, func(p *Planner) (lines []string) {
		after := live.Copy()
		for _, c := range p.Clients(live, []policy.RecordChange{
			{Name: "changed", Replace: true, Anchor: new("2026-01-31"), Attrs: map[string]string{"a": "1"}},
			{Name: "missing", Replace: true, AddKeys: keyHashes("c")},
			{Name: "same", Replace: true, Tier: new("pro"), AddKeys: keyHashes("a")},
		}) {
			must(after.Apply(&c, 2, now))
		}
		for r := range after.From("") {
			lines = append(lines, fmt.Sprintf("%s %q, %d keys", r.Name, r.Tier, len(r.Keys)))
		}
		return lines
	}, []string{
		`changed "pro", 1 keys`, `heir "", 1 keys`, `missing "", 0 keys`, `same "pro", 1 keys`,
		`client "changed" differs, and stays as it is: tier, anchor, attributes, API keys`,
		`client "missing" lacks an API key of the backup, because client "heir" has it`,
		"{Added:1 Replaced:0 Same:1 Kept:1 Ended:0 Refused:0}",
	}, []string{
		`changed "", 0 keys`, `heir "", 0 keys`, `missing "", 1 keys`, `same "pro", 1 keys`,
		`client "changed" differs, and the backup's version wins: tier, anchor, attributes, API keys`,
		`client "missing" takes an API key back from client "heir"`,
		"{Added:1 Replaced:1 Same:1 Kept:0 Ended:0 Refused:0}",
	})
}

func TestPlanGrants(t *testing.T) {
	grant := func(client string, units, end int64) policy.Grant {
		return policy.Grant{Client: client, Bucket: "m", Units: units, End: end}
	}
	live := recordsOf()
	for _, g := range []policy.Grant{grant("same", 5, now+1), grant("changed", 6, now+1), grant("missing", 7, now)} {
		must(live.SetGrant(g))
	}
	saved := []policy.Grant{grant("same", 5, now+1), grant("changed", 5, now+1), grant("missing", 5, now+1), grant("over", 5, now)}
	expectPlan(t, func(p *Planner) (names []string) {
		for _, g := range p.Grants(live, saved) {
			names = append(names, g.Client)
		}
		return names
	}, []string{
		"missing", `the grant of client "changed" for "m" differs, and stays as it is: 6 -> 5 units`,
		"{Added:1 Replaced:0 Same:1 Kept:1 Ended:1 Refused:0}",
	}, []string{
		"changed", "missing", `the grant of client "changed" for "m" differs, and the backup's version wins: 6 -> 5 units`,
		"{Added:1 Replaced:1 Same:1 Kept:0 Ended:1 Refused:0}",
	})
}
