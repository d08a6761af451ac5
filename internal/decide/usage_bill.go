package decide

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/rlserver/rlserver/internal/account"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// This file has opBill, with which an owner tells what is billed of a quota's windows, and its forerunner opPrevious.

// ErrNoPrevious means that a bucket's owner cannot tell its previous window.
var ErrNoPrevious = errorf(ErrNotExecuted, "a bucket's owner keeps no previous windows; upgrade all nodes first")

// isUnknownOperation reports whether an owner is too old for a request. Its error arrives as text, and these words
// are in every release's refusal.
func isUnknownOperation(err error) bool { return strings.Contains(err.Error(), "upgrade this node") }

// bill executes opBill and opPrevious.
func (f *ForwardedCall) bill(b []byte, op byte, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	slot, key := uint16(r.AtMost(MaxSlot)), r.Bytes()
	if endOfMessage(&r) != nil || f.e.cfg.Scanner == nil {
		return b, ErrMalformed
	}
	if err := f.UseSlot(slot); err != nil {
		return b, err
	}
	if op == opPrevious {
		w := f.e.cfg.Scanner.Previous(slot, key, f.now)
		if b = appendNumbers(b, max(w.Start, 0), w.End, w.Limit, w.Used); w.Overage > 0 {
			b = appendNumbers(b, w.Overage) // releases without OVERAGE accept no further number
		}
		return b, nil
	}
	bill := f.e.cfg.Scanner.Bill(slot, key, f.now)
	b = bill.Current.Append(b)
	for _, w := range bill.Ended {
		b = w.Terms.Append(appendNumbers(b, max(w.Start, 0), w.End, w.Used))
	}
	return b, nil
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

func readBill(reply []byte) (bill account.Bill, _ error) {
	r := wire.NewReader(reply)
	bill.Current = account.ReadTerms(&r)
	for r.Len() > 0 && r.Err() == nil {
		bill.Ended = append(bill.Ended, account.Window{
			Start: r.AtMost(math.MaxInt64), End: r.AtMost(math.MaxInt64), Used: r.AtMost(limit.MaxUnits), Terms: account.ReadTerms(&r),
		})
	}
	return bill, endOfMessage(&r)
}

func readPrevious(reply []byte) (bill account.Bill, _ error) {
	r := wire.NewReader(reply)
	w := account.Window{Start: r.AtMost(math.MaxInt64), End: r.AtMost(math.MaxInt64)}
	w.Terms.Plan.Limit, w.Used = r.AtMost(limit.MaxUnits), r.AtMost(limit.MaxUnits)
	if r.Len() > 0 {
		w.Terms.Plan.Overage = r.AtMost(limit.MaxUnits)
	}
	if w.Used > 0 {
		bill.Ended = []account.Window{w}
	}
	return bill, endOfMessage(&r)
}

// billPeek is the reading of a quota's bill.
type billPeek struct {
	local account.Bill
	err   error

	// These are set if another node owns the bucket. previous is for an owner that refuses bill.
	bill, previous *ownerRequest
}

// startBill reads the bill of peek's bucket, or queues the requests for its owner.
func (x *Explanation) startBill(peek *policyPeek) (p billPeek) {
	bucket := &peek.bucket
	ask := func(op byte) *ownerRequest {
		r := x.p.newRequest(op, &policy.Ask{Slot: bucket.Slot}, checkOptions{})
		r.data = wire.AppendBytes(appendNumbers(append(r.data[:0], op), int64(bucket.Slot)), bucket.Key)
		x.p.queue.add(r)
		return r
	}
	switch store := x.p.e.cfg.Scanner; {
	case !x.readPrevious && !x.readUsage || bucket.Key == nil || !policy.KeepsPrevious(peek.rule.Spec):
	case !peek.local:
		if p.bill = ask(opBill); x.readPrevious {
			p.previous = ask(opPrevious)
		}
	case store != nil:
		p.local = store.Bill(bucket.Slot, bucket.Key, x.now)
	case x.readPrevious:
		p.err = ErrNoPrevious
	}
	return p
}

// result returns the bill. That of an owner before 0.6.0 has no current terms, and names no plan.
func (p *billPeek) result() (account.Bill, error) {
	asked, read := p.bill, readBill
	if asked != nil && asked.err != nil && isUnknownOperation(asked.err) {
		asked, read = p.previous, readPrevious
	}
	switch {
	case asked == nil:
		return p.local, p.err
	case asked.err == nil:
		return read(asked.reply)
	case isUnknownOperation(asked.err):
		return account.Bill{}, ErrNoPrevious
	}
	return account.Bill{}, forwardError(asked.err)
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
