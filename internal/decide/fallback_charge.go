package decide

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// The units that a fallback has allowed are unpaid until ChargeFallbacks has sent them to their owner.

const (
	chargeBatch  = 64       // buckets in one call, which the owner must answer as quickly as any other
	maxUnpaidLog = 64 << 10 // bytes of one sliding log; further units are dropped
)

// noteUnpaid records the units that the fallback has allowed for k, after the owner failed with cause. The
// whole request must have been allowed.
func (e *Engine) noteUnpaid(k *check, cause error, now int64) {
	for i := range k.buckets {
		bucket := &k.buckets[i]
		req := bucket.Request(k.req)
		units := min(allowedUnits(req, k.decisions[i]), bucket.Spec.MaxUsed())
		switch {
		case req.Peek || units == 0 || bucket.Spec.Algorithm == limit.Concurrency:
		case !errors.Is(cause, ErrNotExecuted):
			e.counters.fallbackUnits[UnitsUnknown].Add(uint64(units))
		case req.ID != 0: // the owner does not know the ID, so its next call charges the whole cost
			e.counters.fallbackUnits[UnitsReserved].Add(uint64(units))
		default:
			one := bucket.Spec
			one.Burst = units
			r := state.Record{Key: bucket.Key, Policy: !k.keyed, Strict: bucket.Strict, Spec: bucket.Spec}
			e.addUnpaid(bucket.Slot, &r, one, new(limit.Spent(one, now)), now)
		}
	}
}

// addUnpaid adds the units of b, a bucket of spec, to the unpaid ones of the bucket that like describes.
func (e *Engine) addUnpaid(slot uint16, like *state.Record, spec limit.Spec, b *limit.Bucket, now int64) {
	e.unpaid.put(slot, like.Key, func(r *row[state.Record]) {
		sum := &r.value
		if now >= r.until {
			*sum = state.Record{Policy: like.Policy, Strict: like.Strict, Spec: like.Spec}
		}
		if sum.Policy != like.Policy || sum.Bucket.Log.Bytes() > maxUnpaidLog {
			e.countUnits(UnitsDropped, &state.Record{Spec: spec, Bucket: *b})
			return
		}
		limit.Add(sum.Spec, &sum.Bucket, spec, b, now, limit.MaxUnits)
		r.until = now + min(limit.FullIn(sum.Spec, &sum.Bucket, now), 2*limit.MaxWindow)
		r.extra = sum.Bucket.Log.Bytes()
	})
}

func (e *Engine) countUnits(fate UnitFate, r *state.Record) {
	e.counters.fallbackUnits[fate].Add(uint64(limit.Used(r.Spec, &r.Bucket, e.cfg.Clock())))
}

// ChargeFallbacks sends the unpaid units to those owners that answer. Call it several times per second, and
// after the last decision. It starts no call after ctx has ended.
func (e *Engine) ChargeFallbacks(ctx context.Context) {
	if e.cfg.Forwarding == nil {
		return
	}
	now := e.cfg.Clock()
	e.sweepDenials(now)
	var all []bucketID
	e.unpaid.visitAll(func(r *row[state.Record]) bool {
		all = append(all, r.id)
		return now >= r.until
	})
	byOwner := map[string][]bucketID{}
	for _, id := range all {
		owner := e.cfg.Ownership.Owner(id.slot)
		byOwner[owner] = append(byOwner[owner], id)
	}
	for _, ids := range byOwner {
		// A charge without a reply is never repeated. So an empty one first shows whether the owner answers.
		answers := ctx.Err() == nil && e.sendCharges([]snapshot.Slot{{Slot: ids[0].slot, Written: now}})
		for batch := range slices.Chunk(ids, chargeBatch) {
			answers = answers && ctx.Err() == nil && e.sendCharges(e.takeUnpaid(batch))
		}
	}
}

func (e *Engine) takeUnpaid(ids []bucketID) (charges []snapshot.Slot) {
	for _, id := range ids {
		key := []byte(id.key)
		e.unpaid.visit(id.slot, key, func(r *row[state.Record]) bool {
			r.value.Key = key
			charges = append(charges, snapshot.Slot{Slot: id.slot, Written: e.cfg.Clock(), Records: []state.Record{r.value}})
			return true
		})
	}
	return charges
}

// sendCharges waits for the replies, and reports whether the owner has executed all charges. Each has at
// most one record.
func (e *Engine) sendCharges(charges []snapshot.Slot) (all bool) {
	var requests ownerRequests
	var answered sync.WaitGroup
	answered.Add(len(charges))
	for i := range charges {
		r := &ownerRequest{data: encodeCharge(&charges[i])}
		r.exchange = exchange{e: e, next: continueWith(answered.Done), op: opCharge, slot: charges[i].Slot}
		r.charges = true
		requests.add(r)
	}
	e.cfg.Forwarding.Forwarder.Ask(&requests)
	answered.Wait()
	for i, r := range requests {
		for _, record := range charges[i].Records {
			e.finishCharge(r.slot, &record, r.err)
		}
	}
	return !slices.ContainsFunc(requests, func(r *ownerRequest) bool { return r.err != nil })
}

func (e *Engine) finishCharge(slot uint16, r *state.Record, err error) {
	now := e.cfg.Clock()
	switch {
	case errors.Is(err, ErrNotExecuted):
		e.addUnpaid(slot, r, r.Spec, &r.Bucket, now)
	case err != nil:
		e.countUnits(UnitsUnknown, r)
	default:
		e.countUnits(UnitsCharged, r)
		// This node's copy has the units now. They must not also count against its share of the rest.
		if f := e.cfg.Forwarding; f.hasCopy(slot) {
			f.FallbackKeys.Reset(r.Key, now)
		}
	}
}

// encodeCharge returns an opCharge. After an error, it is incomplete, and the owner refuses it.
func encodeCharge(charge *snapshot.Slot) []byte {
	b := bytes.NewBuffer([]byte{opCharge})
	if w, err := snapshot.NewWriter(b, snapshot.Header{Written: charge.Written}); err == nil {
		_ = w.Slot(charge)
	}
	return b.Bytes()
}

// charge executes an opCharge.
func (f *ForwardedCall) charge(body []byte) error {
	var charge *snapshot.Slot
	r, err := snapshot.NewReader(bytes.NewReader(body), snapshot.At(f.now))
	if err == nil {
		charge, err = r.Next()
	}
	forwarding := f.e.cfg.Forwarding
	if err != nil || len(charge.Records) > 1 || forwarding == nil || forwarding.Copies == nil {
		return ErrMalformed
	}
	if err := f.UseSlot(charge.Slot); err != nil || len(charge.Records) == 0 {
		return err
	}
	record := &charge.Records[0]
	if record.Gone || record.Spec.Algorithm == limit.Concurrency || !record.Policy && f.e.cfg.Ownership.Slot(record.Key) != charge.Slot {
		return ErrMalformed
	}
	if record.Spec.Algorithm <= limit.LeakyBucket { // a node without IDs cannot read their debt
		if err := f.e.RequireIDs(); err != nil {
			return err
		}
	}
	return forwarding.Copies.Add(charge.Slot, record, f.now)
}
