package decide

import (
	"encoding/binary"
	"math"
	"strings"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// This file has opPrevious, with which an owner tells the previous window of a bucket.

// ErrNoPrevious means that a bucket's owner cannot tell its previous window.
var ErrNoPrevious = errorf(ErrNotExecuted, "a bucket's owner keeps no previous windows; upgrade all nodes first")

// isUnknownOperation reports whether an owner is too old for a request. Its error arrives as text, and these words
// are in every release's refusal.
func isUnknownOperation(err error) bool { return strings.Contains(err.Error(), "upgrade this node") }

// previous executes opPrevious.
func (f *ForwardedCall) previous(b, body []byte) ([]byte, error) {
	r := wire.NewReader(body)
	slot, key := uint16(r.AtMost(MaxSlot)), r.Bytes()
	if endOfMessage(&r) != nil || f.e.cfg.Scanner == nil {
		return b, ErrMalformed
	}
	if err := f.UseSlot(slot); err != nil {
		return b, err
	}
	w := f.e.cfg.Scanner.Previous(slot, key, f.now)
	for _, n := range []int64{max(w.Start, 0), w.End, w.Limit, w.Used} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	if w.Overage > 0 { // releases without OVERAGE accept no further number
		b = binary.AppendUvarint(b, uint64(w.Overage))
	}
	return b, nil
}

// previousPeek is the reading of a bucket's previous window.
type previousPeek struct {
	window    state.Window
	err       error
	forwarded *ownerRequest // nil if this node owns the bucket
}

// startPrevious reads the previous window of peek's bucket, or queues the request for its owner.
func (x *Explanation) startPrevious(peek *policyPeek) (p previousPeek) {
	switch bucket, store := &peek.bucket, x.p.e.cfg.Scanner; {
	case !x.readPrevious || bucket.Key == nil || !policy.KeepsPrevious(peek.rule.Spec):
	case !peek.local:
		r := x.p.newRequest(opPrevious, &policy.Ask{Slot: bucket.Slot}, checkOptions{})
		r.data = binary.AppendUvarint(append(r.data[:0], opPrevious), uint64(bucket.Slot))
		r.data = wire.AppendBytes(r.data, bucket.Key)
		x.p.queue.add(r)
		p.forwarded = r
	case store == nil:
		p.err = ErrNoPrevious
	default:
		p.window = store.Previous(bucket.Slot, bucket.Key, x.now)
	}
	return p
}

// result returns the previous window, or nil if there is none.
func (p *previousPeek) result() (*activity.Window, error) {
	w, err := p.window, p.err
	if p.forwarded != nil {
		w, err = readPrevious(p.forwarded)
	}
	if err != nil || w.Used == 0 {
		return nil, err
	}
	return &activity.Window{Limit: w.Limit, Used: w.Used, Period: periodOf(w)}, nil
}

func readPrevious(asked *ownerRequest) (w state.Window, _ error) {
	switch {
	case asked.err == nil:
	case isUnknownOperation(asked.err):
		return w, ErrNoPrevious
	default:
		return w, forwardError(asked.err)
	}
	r := wire.NewReader(asked.reply)
	w.Start, w.End = r.AtMost(math.MaxInt64), r.AtMost(math.MaxInt64)
	w.Limit, w.Used = r.AtMost(limit.MaxUnits), r.AtMost(limit.MaxUnits)
	if r.Len() > 0 {
		w.Overage = r.AtMost(limit.MaxUnits)
	}
	return w, endOfMessage(&r)
}
