package buckets

import (
	"cmp"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/state/account"
)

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
