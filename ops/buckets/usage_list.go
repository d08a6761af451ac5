package buckets

import (
	"cmp"
	"context"
	"fmt"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/bucketname"
	"github.com/rlserver/rlserver/state/account"
)

// A page of ListUsage ends once it has usagePage buckets, or after scansPerPage requests to owners.
const (
	usagePage    = 1000
	scansPerPage = 64
)

// listing is the memory for one page. Pages share it, because each garbage collection delays decisions.
type listing struct {
	buckets  []policy.Ask
	readings []reading
}

// ListUsage returns one page of the used buckets of a policy or a shared bucket, from all nodes and in
// no particular order. If a policy shares its buckets, they are all listed. cursor is "" for the first
// page. A bucket that is in use throughout appears on exactly one page, or else a page fails.
//
// With previous, it lists the buckets that were used in their previous window, and each row has Previous. A bucket
// has a second row for an earlier window that is still held.
func (s *Service) ListUsage(ctx context.Context, name, cursor string, previous bool) (page activity.UsagePage, err error) {
	at, ok := owner.ParseCursor(cursor)
	if !ok {
		return page, decide.Errorf(activity.ErrCursor, "from must be the next of the previous page, got %s", decide.Quote([]byte(cursor)))
	}
	plans, err := s.plansOf(name)
	if err != nil {
		return page, err
	}
	if previous && !policy.KeepsPrevious(plans.First.Spec) {
		return page, decide.Errorf(activity.ErrNoBuckets,
			"%s keeps no previous window: that needs ALGO fixed-window and a WINDOW of 1d or more", decide.Quote([]byte(name)))
	}
	l, reused := s.listings.Get().(*listing)
	if !reused {
		l = new(listing)
	}
	l.buckets = l.buckets[:0]
	for scans := 0; scans < scansPerPage && len(l.buckets) < usagePage && !at.Done(); scans++ {
		if at, err = s.scanOwner(ctx, l, previous, at, plans.First.KeyPrefix()); err != nil {
			return page, err
		}
	}
	page.Next = at.String()
	if page.Usage, err = s.usageOf(ctx, plans, l, previous); err == nil { // or else a reply may still arrive
		s.listings.Put(l)
	}
	return page, err
}

// NamesInUse returns the BucketName of each used bucket in about as many slots as the first page of a list covers. After
// an error, it returns those that it has found.
func (s *Service) NamesInUse(ctx context.Context) map[string]bool {
	names, l := map[string]bool{}, new(listing)
	var at owner.Cursor
	var err error
	for scans := 0; scans < scansPerPage && !at.Done() && err == nil; scans++ {
		l.buckets = l.buckets[:0]
		at, err = s.scanOwner(ctx, l, false, at, "")
		for i := 0; err == nil && i < len(l.buckets); i++ {
			if name := policy.BucketNameOf(l.buckets[i].Key); !names[string(name)] {
				names[string(name)] = true
			}
		}
	}
	return names
}

// scanOwner appends the next buckets with the prefix to l. It asks the owner of the cursor's slot.
func (s *Service) scanOwner(ctx context.Context, l *listing, previous bool, at owner.Cursor, prefix string) (owner.Cursor, error) {
	scan := &owner.ScanPrevious{Scan: owner.Scan{Bucket: owner.InSlot(at.Slot), From: at, Prefix: []byte(prefix), Buckets: l.buckets}}
	op := owner.Operation(scan)
	if !previous {
		op = &scan.Scan
	}
	err := whileReading(s.engine.Ask(ctx, op))
	if err == nil {
		err = scan.Cause
	}
	if err == nil {
		l.buckets = scan.Buckets
		return scan.Next, nil
	}
	return at, fmt.Errorf("cannot list slot %d of node %s: %w", at.Slot, s.cfg.Ownership.Owner(at.Slot), err)
}

// usageOf reads scanned buckets as Service.Usage does, and leaves out those that are unused by now.
func (s *Service) usageOf(ctx context.Context, plans *plans, l *listing, previous bool) ([]activity.Usage, error) {
	var slice yield.Slice
	l.readings = l.readings[:0]
	for i := range l.buckets {
		slice.Check()
		l.readings = append(l.readings, plans.readingOf(&l.buckets[i]))
	}
	q := UsageQuery{s: s, previous: previous, readings: l.readings}
	all, err := q.read(ctx)
	if err != nil {
		return nil, err
	}
	rows := make([]activity.Usage, 0, len(all))
	for i, u := range all {
		slice.Check()
		name, client := bucketname.OfKey(l.buckets[i].Key)
		row := u.Usage
		row.Bucket, row.Client = name.Bucket, client
		if !l.readings[i].unknownRule {
			row.Policy = cmp.Or(row.Policy, u.Rule.Name)
		}
		if !previous && u.Used != 0 {
			rows = append(rows, row)
		}
		for _, w := range u.ended {
			row.Policy, row.Previous = plans.nameOf(&w), windowOf(w)
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// plans holds the policies that share the buckets of one name. The owner knows the policy of a quota with
// fixed windows. Any other bucket stores only the spec of its last charge.
type plans struct {
	*policy.Plans
	view  *policy.View
	now   int64
	about policy.Request // saves an allocation for each bucket
}

// plansOf returns the plans of a policy's buckets, or else those of the shared bucket with that name.
func (s *Service) plansOf(name string) (*plans, error) {
	if err := s.engine.Ready(); err != nil { // a starting node may not know all policies yet
		return nil, err
	}
	view := s.engine.Policies()
	now, bucket, quoted := s.cfg.Clock(), name, decide.Quote([]byte(name))
	named := view.Active(name, now)
	if named != nil {
		bucket = named.BucketName()
	}
	switch p := view.Plans(bucket, now); {
	case p.Count > 0:
		return &plans{Plans: p, view: view, now: now}, nil
	case named != nil:
		return nil, decide.Errorf(activity.ErrNoBuckets, "policy %s is a block, an exemption or a price, so it has no buckets", quoted)
	}
	return nil, decide.Errorf(activity.ErrNoBuckets, "no policy or shared bucket is named %s", quoted)
}

// readingOf returns the policy of a scanned bucket, and the bucket with the limit to show: the one that the
// client's record selects, or else that of the last charge. For a client without a record, the list still shows
// the policy's current limit if the client has a grant. The bill of a quota replaces both.
func (p *plans) readingOf(scanned *policy.Ask) reading {
	var hasRecord bool
	p.about, hasRecord = p.view.RequestOf(scanned.Key, p.now)
	about := &p.about
	var candidates []*policy.Rule
	if hasRecord || p.Count > 1 {
		candidates = p.Selected(about, scanned.Key)
	}
	byRecord := hasRecord && len(candidates) > 0
	if !byRecord {
		candidates = append(candidates, p.General...)
	}
	granted := p.view.Personalize(&policy.Ask{Spec: p.First.Spec}, p.First, about)
	found := onlyGiving(candidates, &scanned.Spec, granted)
	switch {
	case byRecord:
		found = cmp.Or(found, candidates[0])
	case p.Count == 1:
		found = p.First
	}

	rule := cmp.Or(found, p.First)
	r := reading{Bucket: owner.Bucket{Rule: rule, Ref: policy.Ask{Slot: scanned.Slot, Key: scanned.Key}}, scanned: true}
	owner.UseRule(&r.Ref, rule)
	r.granted = p.view.Personalize(&r.Ref, rule, about)
	r.unknownRule = found == nil
	// The last charge may predate today's grant, or include one that was removed.
	grantMayDiffer := granted > 0 || scanned.Spec.Limit > rule.Limit && p.takesGrants(rule, about)
	switch {
	case r.unknownRule:
		r.Ref.Spec, r.granted = scanned.Spec, 0
	case !byRecord && !grantMayDiffer:
		r.Ref.Spec = scanned.Spec
	}
	return r
}

// nameOf returns the policy under which a window was counted, or "" if that is not known.
func (p *plans) nameOf(w *account.Window) string {
	if p.Count == 1 && p.First.Name == p.First.BucketName() {
		return cmp.Or(w.Terms.Plan.Name, p.First.Name)
	}
	return w.Terms.Plan.Name
}

func (p *plans) takesGrants(rule *policy.Rule, about *policy.Request) bool {
	_, err := p.view.NewGrant(string(about.Client), rule.Name, 0, p.now)
	return err == nil
}

// onlyGiving returns the rule that has the limit and the burst of spec after a grant, or nil if none or several have.
func onlyGiving(rules []*policy.Rule, spec *limit.Spec, granted int64) (found *policy.Rule) {
	for _, rule := range rules {
		gives := rule.Limit+granted == spec.Limit && min(rule.Spec.Burst+granted, limit.MaxUnits) == spec.Burst
		if !gives || rule == found {
			continue
		}
		if found != nil {
			return nil
		}
		found = rule
	}
	return found
}
