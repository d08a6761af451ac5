package buckets

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/state/account"
)

// ErrUsageLost replaces ErrSlotLost for a reading of usage, which cannot have charged anything.
var ErrUsageLost = decide.Errorf(decide.ErrNotExecuted, "this node lost a bucket's slot while it read the usage; nothing was charged")

// Usage is how much of one policy's bucket is used. Bucket and Client are empty, and Policy is the one by which the
// owner bills a scanned bucket, if it knows.
type Usage struct {
	activity.Usage

	Rule  *policy.Rule
	Price *policy.Rule // the request's price, if it has one and Rule counts prices

	// Per has the values other than the client that select the bucket, as name=value pairs. Only
	// UsageOptions.All sets it.
	Per string

	ended []account.Window // Previous, and any earlier window
}

// Usage returns one element for each enforced policy that applies to about, in the order of View.Resolve.
// It charges and counts nothing. If an owner does not answer, it fails with ErrNotExecuted.
func (s *Service) Usage(ctx context.Context, about *policy.Request, options decide.UsageOptions) ([]Usage, error) {
	about = new(*about)
	s.engine.Policies().NoteLabel(about)
	view, about, err := s.identify(about)
	if err != nil {
		return nil, err
	}
	q, err := s.NewUsageQuery(view, about, options)
	if err != nil {
		return nil, err
	}
	return q.read(ctx)
}

// UsageQuery reads the usage of buckets from their owners. Ask for its Operations, then call Results.
type UsageQuery struct {
	s        *Service
	previous bool // also read the previous windows
	readings []reading
	own      []policy.OwnBucket // with UsageOptions.All, the buckets of the last readings
	price    *policy.Rule
	now      int64
}

func (s *Service) usageQueryOf(bucket owner.Bucket) *UsageQuery {
	return &UsageQuery{s: s, readings: []reading{{Bucket: bucket}}}
}

func (q *UsageQuery) read(ctx context.Context) ([]Usage, error) {
	if err := q.s.engine.Ask(ctx, q.Operations(q.s.cfg.Clock())...); err != nil {
		return nil, whileReading(err)
	}
	return q.Results()
}

func whileReading(err error) error {
	if errors.Is(err, decide.ErrSlotLost) {
		return ErrUsageLost
	}
	return err
}

// NewUsageQuery finds the buckets that Service.Usage reads. about must have Now and the client's
// record; see View.Identify.
func (s *Service) NewUsageQuery(view *policy.View, about *policy.Request, options decide.UsageOptions) (*UsageQuery, error) {
	q := &UsageQuery{s: s, previous: options.Previous}
	for _, pick := range view.Resolve(about, nil) {
		switch rule := pick.Rule; {
		case rule == nil:
		case rule.Blocks():
			q.readings = append(q.readings, reading{Bucket: owner.Bucket{Rule: rule}})
		case !options.All:
			if err := q.add(rule, decide.LooseRequest(&pick, rule, about)); err != nil {
				return q, err
			}
		}
	}
	if !options.All {
		q.price = view.Price(about)
		return q, nil
	}
	err := q.addOwnBuckets(view, about)
	return q, err
}

func (q *UsageQuery) add(rule *policy.Rule, about *policy.Request) error {
	bucket, err := q.s.engine.Bucket(rule, about)
	q.readings = append(q.readings, newReading(rule, bucket))
	return err
}

// addOwnBuckets adds the rows of RL.USAGE with ALL. A policy of another plan has none, and neither has one that
// always loses to another policy or that an exemption always lifts. If the client's tier is unknown, a policy with
// TIER has a row only if the client has used its bucket.
//
// A further value of PER gives a row if the record, the call or a condition of the policy names it. A pattern names
// no value, and a condition names an endpoint only if it includes the method, as in "GET /search".
func (q *UsageQuery) addOwnBuckets(view *policy.View, about *policy.Request) error {
	all, err := view.OwnBuckets(about)
	if err != nil {
		return decide.Errorf(decide.ErrInvalid, "%w", err)
	}
	q.own, q.readings = all, slices.Grow(q.readings, len(all))
	for _, own := range all {
		if err := q.add(own.Rule, own.Request); err != nil {
			return err
		}
	}
	return nil
}

// Operations returns two peeks with a cost of 0 for each bucket, and its bill. The first peek shows the bucket as a
// client finds it. Its Remaining stops at 0, so the second is of widest.
func (q *UsageQuery) Operations(now int64) []owner.Operation {
	q.now = now
	ops := make([]owner.Operation, 0, 3*len(q.readings))
	for i := range q.readings {
		r := &q.readings[i]
		if r.Rule.Blocks() {
			r.peeks[0].Decision = r.Rule.BlockDecision(now)
			r.peeks[1].Decision = r.peeks[0].Decision
			continue
		}
		ops = r.addPeek(ops, 0, r.Ref, limit.Request{})
		ops = r.addPeek(ops, 1, widest(&r.Ref), limit.Request{})
		ops = r.addBill(ops)
	}
	return ops
}

// widest returns bucket with the largest capacity, from which all used units are missing. The rate stays the same,
// because another one would refill the bucket differently.
func widest(bucket *policy.Ask) policy.Ask {
	wide := policy.Ask{Slot: bucket.Slot, Key: bucket.Key, Spec: bucket.Spec}
	wide.Spec.Burst = limit.MaxUnits
	return wide
}

// Results returns the usage of each bucket, or the error of the first owner that did not answer.
func (q *UsageQuery) Results() ([]Usage, error) {
	all := make([]Usage, 0, len(q.readings))
	firstOwn := len(q.readings) - len(q.own)
	for i := range q.readings {
		r := &q.readings[i]
		anyTier := i >= firstOwn && q.own[i-firstOwn].AnyTier
		if anyTier { // plans may share the bucket, and only its owner knows which of them the client has
			billed := q.s.engine.Policies().Get(r.bill.Bill.Current.Plan.Name)
			r.Rule, r.scanned = cmp.Or(billed, r.Rule), billed != nil
		}
		u, err := r.usage(q.now, q.previous)
		if err != nil {
			return nil, err
		}
		if u.Rule.Cost == policy.PriceAttr {
			u.Price = q.price
		}
		if i >= firstOwn {
			if anyTier && u.Used == 0 && u.Previous == nil {
				continue // nothing shows that the client has this plan
			}
			u.Per = valuesBesideClient(policy.Labeled(r.Ref.Key, r.Ref.Slot))
		}
		all = append(all, u)
	}
	return all, nil
}

// valuesBesideClient returns Usage.Per for a bucket. A user who knows an API key need not be allowed to see its client.
func valuesBesideClient(key []byte) string {
	var pairs []input.Pair
	_, per, values, _ := policy.ParseBucket(key)
	for i, value := range values {
		if per[i] != "client" {
			pairs = append(pairs, input.Pair{Key: per[i], Value: value})
		}
	}
	return input.FormatPairs(pairs)
}

// usage returns the result of the peeks from UsageQuery.Operations, which were made at now.
func (r *reading) usage(now int64, withPrevious bool) (Usage, error) {
	if err := r.err(); err != nil {
		return Usage{}, err
	}
	bill := r.bill.Bill
	spec, found, wide := r.Ref.Spec, r.peeks[0].Decision, r.peeks[1].Decision
	used, included := wide.Limit-wide.Remaining, found.Limit-spec.Overage()
	if found.Allowed != 0 {
		// Only the first peek sees a strict bucket that a data loss has emptied, and that is not stored.
		used = max(used, found.Limit-found.Remaining)
	}
	terms := r.terms(bill, included, used)
	if r.scanned && bill.Current.Plan.Name != "" { // no request says which plan is meant, so the owner's counts
		if terms, included = bill.Current, bill.Current.Plan.Total(); found.Allowed != 0 {
			found.Remaining = included
		}
	}
	u := Usage{
		Policy:    terms.Plan.Name,
		Rule:      r.Rule,
		Limit:     included,
		Used:      used,
		Remaining: min(found.Remaining, max(included-used, 0)), // a charge may come between the peeks
		ResetMS:   found.ResetMS,
		Granted:   terms.Plan.Granted,
	}
	if withPrevious {
		u.Previous, u.ended = lastWindow(bill.Ended), bill.Ended
	}
	if spec.Algorithm != limit.FixedWindow {
		return u, nil
	}
	w := account.Window{Used: used, Terms: terms}
	w.Start, w.End = currentWindow(spec, now, wide.ResetMS)
	w.Start = cmp.Or(w.Terms.Start, w.Start)
	u.Period = new(periodOf(w))
	if u.ResetMS == 0 { // a customer's billing date does not depend on whether it has used anything
		u.ResetMS = (w.End - now + millisecond - 1) / millisecond
	}
	return u, nil
}

// terms returns those of the current window under the policy of r, which gives the limit total with any grant.
func (r *reading) terms(bill account.Bill, total, used int64) account.Terms {
	plan := policy.PlanOf(r.Ref.Spec, r.granted)
	plan.Limit = total - r.granted // the owner may know a newer policy
	return bill.Current.WithPlan(plan, used)
}

// currentWindow returns the start and the end of a bucket's fixed window, in Unix nanoseconds. resetMS is its
// owner's time until the end, or 0 if it is unused. Callers tell windows apart by their dates, so these must not
// depend on the time that a reply takes, nor on which node's clock has passed a boundary.
func currentWindow(spec limit.Spec, now, resetMS int64) (start, end int64) {
	if resetMS == 0 {
		return spec.WindowAt(now)
	}
	reported, slack := now+resetMS*millisecond, min(spec.Window/2, int64(time.Minute))
	if start, end = spec.WindowAt(reported - slack); end > reported+slack { // it began under another schedule
		end = int64(time.Duration(reported).Round(time.Second))
	}
	return start, end
}

// reading is what an Explanation or a UsageQuery asks about the bucket of one policy. A block or an exemption has
// no bucket, and so asks nothing. A reading must not move after it has added an operation.
type reading struct {
	owner.Bucket

	price   *policy.Rule
	scanned bool  // no request has selected the bucket's plan, as after a scan
	granted int64 // the units of a grant in the bucket's limit

	unknownRule bool // Rule only stands for one of the policies that share the bucket

	peeks [3]owner.Peek
	bill  owner.Bill
}

func newReading(rule *policy.Rule, bucket policy.Ask) reading {
	return reading{Bucket: owner.Bucket{Rule: rule, Ref: bucket}, granted: bucket.Spec.Limit - rule.Spec.Limit}
}

// addPeek makes r.peeks[i] a peek at a form of the bucket, and appends it to ops.
func (r *reading) addPeek(ops []owner.Operation, i int, form policy.Ask, req limit.Request) []owner.Operation {
	req.Peek = true
	r.peeks[i] = owner.Peek{Bucket: owner.Bucket{Ref: form}, Request: req}
	return append(ops, &r.peeks[i])
}

// addBill appends r.bill to ops, if the bucket has a bill.
func (r *reading) addBill(ops []owner.Operation) []owner.Operation {
	if r.Ref.Key == nil || !policy.KeepsPrevious(r.Rule.Spec) {
		return ops
	}
	r.bill.Ref = r.Ref
	return append(ops, &r.bill)
}

// err returns why a peek or the bill has no result, or nil.
func (r *reading) err() error {
	return cmp.Or(r.peeks[0].Err, r.peeks[1].Err, r.peeks[2].Err, r.bill.Err)
}

// lastWindow returns the newest of the windows that have ended, or nil.
func lastWindow(ended []account.Window) *activity.Window {
	if len(ended) == 0 {
		return nil
	}
	return windowOf(ended[0])
}

func windowOf(w account.Window) *activity.Window {
	return &activity.Window{Limit: w.Terms.Plan.Total(), Used: w.Used, Period: periodOf(w)}
}

func periodOf(w account.Window) activity.Period {
	overage := w.Terms.Overage()
	if overage > 0 && w.Terms.Plan.Total()+overage >= limit.MaxUnits {
		overage = limit.UnlimitedOverage
	}
	return activity.Period{StartMS: w.Start / millisecond, EndMS: w.End / millisecond, Over: w.Terms.Over(w.Used), Overage: overage}
}
