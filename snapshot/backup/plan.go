package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/envoyconfig"
)

// Planner compares the contents of a backup with what a cluster has. Its methods return what must be
// written, and count the outcomes in Report.
type Planner struct {
	Force  bool
	Now    int64 // Unix nanoseconds
	Bounds limit.Bounds
	Report *Report
}

// differs counts and names a thing whose two versions differ, and reports whether the backup's wins.
func (p *Planner) differs(c *Counts, what, difference string) bool {
	if p.Force {
		c.Replaced++
		p.Report.notef("%s differs, and the backup's version wins: %s", what, difference)
		return true
	}
	c.Kept++
	p.Report.notef("%s differs, and stays as it is: %s", what, difference)
	return false
}

func (p *Planner) refuse(c *Counts, what string, reason error) {
	c.Refused++
	p.Report.notef("%s cannot be restored: %v", what, reason)
}

// Policies returns the changes to view, sorted by name.
func (p *Planner) Policies(view *policy.View, rules []*policy.Rule) (all []policy.Change) {
	for _, group := range byBucket(rules) {
		changes := p.policyChanges(view, group)
		if len(changes) == 0 {
			continue
		}
		next, err := view.Apply(changes, 0)
		for _, c := range changes {
			_, tooLarge := policy.Recompile(c.New.Policy, p.Bounds)
			err = cmp.Or(err, tooLarge)
		}
		for _, c := range changes {
			p.countPolicy(c, err)
		}
		if err == nil {
			view, all = next, append(all, changes...)
		}
	}
	slices.SortFunc(all, func(a, b policy.Change) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// policyChanges returns the changes that rules ask for, and counts the rules that ask for none.
func (p *Planner) policyChanges(view *policy.View, rules []*policy.Rule) (changes []policy.Change) {
	bucket := p.bucketOf(view, rules)
	for _, rule := range rules {
		if old := view.Active(rule.Name, p.Now); bucket != rule.BucketName() && (old == nil || old.BucketName() == bucket) {
			rule = rule.InBucket(bucket)
		}
		switch c := (policy.Change{Name: rule.Name, Old: view.Get(rule.Name), New: rule}); {
		case rule.Expired(p.Now):
			p.Report.Policies.Ended++
		case c.Old != nil && c.Old.Equal(&rule.Policy):
			p.Report.Policies.Same++
		case p.Force || view.Active(rule.Name, p.Now) == nil:
			changes = append(changes, c)
		default:
			p.countPolicy(c, nil)
		}
	}
	return changes
}

// bucketOf returns the bucket for rules, which share one in the backup. If one of these quotas stays in view, the others join it.
func (p *Planner) bucketOf(view *policy.View, rules []*policy.Rule) string {
	for _, rule := range rules {
		old := view.Active(rule.Name, p.Now)
		if !p.Force && policy.IsQuota(rule.Spec) && old != nil && old.LayoutDifference(rule) == "" {
			return old.BucketName()
		}
	}
	return rules[0].BucketName()
}

func (p *Planner) countPolicy(c policy.Change, refusal error) {
	what := fmt.Sprintf("policy %q", c.Name)
	switch {
	case refusal != nil:
		p.refuse(&p.Report.Policies, what, refusal)
	case c.Old == nil || c.Old.Expired(p.Now):
		p.Report.Policies.Added++
	default:
		p.differs(&p.Report.Policies, what, strings.TrimPrefix(c.String(), "~ "+c.Name+"  "))
	}
}

// Domains returns the domains to store beside those of set.
func (p *Planner) Domains(set *envoyconfig.Set, domains []*envoyconfig.Domain) (all []*envoyconfig.Domain) {
	counts := &p.Report.Domains
	for _, d := range domains {
		old, what := set.Get(d.Name), fmt.Sprintf("domain %q", d.Name)
		if old != nil && old.Text == d.Text {
			counts.Same++
			continue
		}
		next := set.Replace([]*envoyconfig.Domain{d}, true, 0)
		_, _, err := envoyconfig.Parse([]byte(d.Text), p.Bounds)
		switch err = cmp.Or(err, next.CheckSize()); {
		case err != nil && (old == nil || p.Force):
			p.refuse(counts, what, err)
			continue
		case old == nil:
			counts.Added++
		case !p.differs(counts, what, "its text"):
			continue
		}
		set, all = next, append(all, d)
	}
	return all
}

// Clients returns the changes to records, which must be made in their order. Each of them fails if its
// record has been created meanwhile, unless the restore is forced.
func (p *Planner) Clients(records *policy.Records, clients []policy.RecordChange) (all []policy.RecordChange) {
	counts := &p.Report.Clients
	for _, c := range clients {
		old, exists := records.Get(c.Name)
		switch difference := recordDifference(&old, &c); {
		case !exists:
			counts.Added++
		case difference == "":
			counts.Same++
			continue
		case !p.differs(counts, fmt.Sprintf("client %q", c.Name), difference):
			continue
		}
		if !p.Force {
			c.IfVersion = new(uint64)
		}
		all = append(all, p.settleKeys(records, &c)...)
		all = append(all, c)
	}
	return all
}

// settleKeys handles the API keys of c that another client has by now. A forced restore takes them
// back with the returned changes. Any other leaves them where they are.
func (p *Planner) settleKeys(records *policy.Records, c *policy.RecordChange) (before []policy.RecordChange) {
	c.AddKeys = slices.DeleteFunc(c.AddKeys, func(key policy.KeyHash) bool {
		owner, taken := records.Owner(key)
		switch {
		case !taken || owner == c.Name:
			return false
		case p.Force:
			p.Report.notef("client %q takes an API key back from client %q", c.Name, owner)
			before = append(before, policy.RecordChange{Name: owner, DelKeys: []policy.KeyHash{key}})
			return false
		}
		p.Report.notef("client %q lacks an API key of the backup, because client %q has it", c.Name, owner)
		return true
	})
	return before
}

// recordDifference names the fields in which the record that c creates differs from old.
func recordDifference(old *policy.Record, c *policy.RecordChange) string {
	var fields []string
	if *cmp.Or(c.Tier, new("")) != old.Tier {
		fields = append(fields, "tier")
	}
	if *cmp.Or(c.Anchor, new("")) != old.Anchor {
		fields = append(fields, "anchor")
	}
	if !maps.Equal(c.Attrs, old.Attrs) {
		fields = append(fields, "attributes")
	}
	if !slices.Equal(c.AddKeys, old.Keys) {
		fields = append(fields, "API keys")
	}
	return strings.Join(fields, ", ")
}

// Grants returns the grants to set. They keep their end.
func (p *Planner) Grants(records *policy.Records, grants []policy.Grant) (all []policy.Grant) {
	counts := &p.Report.Grants
	for _, g := range grants {
		existing := records.Grants(g.Client)
		i := slices.IndexFunc(existing, func(old policy.Grant) bool { return old.Bucket == g.Bucket && old.End > p.Now })
		switch {
		case g.End <= p.Now:
			counts.Ended++
		case i < 0:
			counts.Added++
			all = append(all, g)
		case existing[i].Units == g.Units:
			counts.Same++
		default:
			what := fmt.Sprintf("the grant of client %q for %q", g.Client, g.Bucket)
			if p.differs(counts, what, fmt.Sprintf("%d -> %d units", existing[i].Units, g.Units)) {
				all = append(all, g)
			}
		}
	}
	return all
}

// Cluster reads and restores the buckets of all slots, on whichever nodes own them.
type Cluster interface {
	// Check returns why this node can neither back up nor restore now, or nil.
	Check() error
	// Read passes all buckets to use, in chunks. It fails if a slot cannot be read.
	Read(ctx context.Context, use func(chunk []byte) error) error
	// Restore merges a chunk into the cluster's buckets, and adds the outcomes to report.
	Restore(ctx context.Context, chunk []byte, o Options, report *Report) error
}
