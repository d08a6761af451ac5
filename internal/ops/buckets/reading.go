package buckets

import (
	"cmp"

	"github.com/rlserver/rlserver/internal/account"
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ErrNoPrevious means that a bucket's owner cannot tell its previous window.
var ErrNoPrevious = decide.Errorf(decide.ErrNotExecuted, "a bucket's owner keeps no previous windows; upgrade all nodes first")

// reading is what an Explanation or a UsageQuery asks about the bucket of one policy. A block or an exemption has
// no bucket, and so asks nothing. A reading must not move after it has added an operation.
type reading struct {
	owner.Bucket

	price   *policy.Rule
	scanned bool  // the bucket was found by a scan, not by a request
	granted int64 // the units of a grant in the bucket's limit

	peeks    [3]owner.Peek
	bill     owner.Bill
	previous *owner.Previous // for an owner that refuses bill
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

// addBill appends the operations for r.billed, if the bucket has a bill.
func (s *Service) addBill(ops []owner.Operation, r *reading, withPrevious bool) []owner.Operation {
	if r.Ref.Key == nil || !policy.KeepsPrevious(r.Rule.Spec) {
		return ops
	}
	r.bill.Ref = r.Ref
	ops = append(ops, &r.bill)
	if withPrevious && s.engine.MayRefuse(&r.bill) {
		r.previous = &owner.Previous{Bucket: r.Bucket}
		ops = append(ops, r.previous)
	}
	return ops
}

// err returns why a peek has no decision, or nil.
func (r *reading) err() error { return cmp.Or(r.peeks[0].Err, r.peeks[1].Err, r.peeks[2].Err) }

// billed returns the bill. That of an owner before 0.6.0 has no current terms, and names no plan.
func (r *reading) billed(withPrevious bool) (bill account.Bill, _ error) {
	switch {
	case r.bill.Err == nil:
		return r.bill.Bill, nil
	case owner.CodeOf(r.bill.Cause) != owner.Unknown:
		return bill, r.bill.Err
	case !withPrevious:
		return bill, nil
	case r.previous == nil || owner.CodeOf(r.previous.Cause) == owner.Unknown:
		return bill, ErrNoPrevious
	}
	if w := r.previous.Window; r.previous.Err == nil && w.Used > 0 {
		ended := account.Window{Start: w.Start, End: w.End, Used: w.Used}
		ended.Terms.Plan.Limit, ended.Terms.Plan.Overage = w.Limit, w.Overage
		bill.Ended = []account.Window{ended}
	}
	return bill, r.previous.Err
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
