package decide

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

// chargeBatch is the number of buckets in one call, which the owner must answer as quickly as any other.
const chargeBatch = 64

// charge is a request that carries unpaid units to the owner of a slot. Without units, it is a probe.
type charge struct {
	slot  uint16
	units *unpaid
}

// ChargeFallbacks sends the unpaid units to those owners that answer, and reports whether none are left, and no
// late reply or give-back is awaited. Call it several times per second, and after the last decision. It waits for a
// call of it that is still running, and sends nothing after ctx has ended.
func (e *Engine) ChargeFallbacks(ctx context.Context) (paid bool) {
	if e.cfg.Forwarding == nil {
		return true
	}
	e.charging <- struct{}{}
	defer func() { <-e.charging }()
	now := e.cfg.Clock()
	e.sweepDenials(now)
	var all []bucketID
	ids := 0
	e.unpaid.visitAll(func(r *row[[]unpaid]) bool {
		empty := e.waive(r, now, func(u *unpaid) bool { return now >= u.until })
		if !empty {
			all = append(all, r.id)
		}
		for _, u := range r.value {
			ids += len(u.once)
		}
		return empty
	})
	e.unpaidIDs.Store(int64(ids))
	byOwner := map[string][]bucketID{}
	for _, id := range all {
		node := e.cfg.Ownership.Owner(id.slot)
		byOwner[node] = append(byOwner[node], id)
	}
	for _, ids := range byOwner {
		// A charge without a reply is never repeated. So an empty one first shows whether the owner answers.
		answers := ctx.Err() == nil && e.sendCharges([]charge{{slot: ids[0].slot}})
		for batch := range slices.Chunk(ids, chargeBatch) {
			answers = answers && ctx.Err() == nil && e.sendCharges(e.takeUnpaid(batch))
		}
	}
	return e.correcting.Load() == 0 && e.unpaid.rows.Load() == 0
}

func (e *Engine) takeUnpaid(ids []bucketID) (charges []charge) {
	for _, id := range ids {
		key := []byte(id.key)
		e.unpaid.visit(id.slot, key, func(r *row[[]unpaid]) bool {
			for _, u := range r.value {
				u.Key = key
				charges = append(charges, charge{id.slot, &u})
			}
			return true
		})
	}
	return charges
}

// sendCharges waits for the replies, and reports whether the owner has answered all charges for good.
func (e *Engine) sendCharges(charges []charge) (all bool) {
	var requests ownerRequests
	var answered sync.WaitGroup
	answered.Add(len(charges))
	sent := e.cfg.Clock()
	for _, c := range charges {
		op := &owner.Charge{Bucket: owner.InSlot(c.slot), Section: snapshot.Slot{Slot: c.slot, Written: sent}}
		if c.units != nil {
			op.Section.Records = []state.Record{c.units.record(e.cfg.Policies.View(), sent)}
		}
		requests.add(new(ownerRequest).carry(e, op, continueWith(answered.Done)))
	}
	e.cfg.Forwarding.Forwarder.Ask(&requests)
	answered.Wait()
	for i, c := range charges {
		if c.units != nil {
			requests[i].afterLateReply(func(final *ownerRequest) { e.finishCharge(c, sent, final.err) })
		}
	}
	return !slices.ContainsFunc(requests, func(r *ownerRequest) bool { return r.err != nil && owner.CodeOf(r.err) != owner.NoRoom })
}

func (e *Engine) finishCharge(c charge, sent int64, err error) {
	switch {
	case err == nil:
		e.countUnits(UnitsCharged, c.units, sent)
		// This node's copy has the units now. They must not also count against its share of the rest.
		switch f := e.cfg.Forwarding; {
		case !f.hasCopy(c.slot):
		case c.units.Policy:
			f.FallbackKeys.ResetPolicy(state.Ask{Slot: c.slot, Key: c.units.Key}, e.cfg.Clock())
		default:
			f.FallbackKeys.Reset(c.units.Key, e.cfg.Clock())
		}
	case owner.CodeOf(err) == owner.NoRoom:
		e.countUnits(UnitsDropped, c.units, sent)
	case errors.Is(err, ErrNotExecuted):
		e.addUnpaid(c.slot, c.units.Key, *c.units, e.cfg.Clock())
	default:
		e.countUnits(UnitsUnknown, c.units, sent)
	}
}
