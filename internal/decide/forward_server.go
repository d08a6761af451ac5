package decide

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ForwardedCall is the owner's side of forwarding. It executes the requests of one
// call from another node, and never forwards them again. It can be reused.
type ForwardedCall struct {
	e         *Engine
	now       int64
	usedSlots usedSlots

	// Reused buffers.
	request   wireRequest
	decisions [maxWireBuckets]limit.Decision
	keys      [][]byte

	background *yield.Slice // set if no decision waits behind this call
}

// BeginForwarded prepares f for a call with about n requests.
func (e *Engine) BeginForwarded(f *ForwardedCall, n int, now int64) {
	f.e, f.now, f.usedSlots = e, now, slices.Grow(f.usedSlots[:0], n)
}

// Preload loads the buckets of the next Allow requests into the CPU cache.
func (f *ForwardedCall) Preload(requests [][]byte) {
	f.keys = f.keys[:0]
	for _, request := range requests {
		if key := allowKey(request); key != nil {
			f.keys = append(f.keys, key)
		}
	}
	if len(f.keys) > 1 {
		f.e.cfg.Keys.Expect(f.keys)
	}
	clear(f.keys) // the keys point into the requests, and would prevent their garbage collection
}

// UseSlot records that a reply depends on slot, so that Confirmed checks its ownership again. It
// returns ErrNotOwner if this node does not serve the slot.
func (f *ForwardedCall) UseSlot(slot uint16) error {
	if !f.usedSlots.add(f.e.cfg.Ownership, slot) {
		return ErrNotOwner
	}
	return nil
}

// Confirmed reports whether the replies may be sent: this node must have a valid lease, and still
// own all slots that they used. Replies that used no slot need no lease. Confirmed does not wait
// for the disk, so the caller calls Engine.WaitDurable first.
func (f *ForwardedCall) Confirmed() bool {
	return len(f.usedSlots) == 0 || f.e.readLease().stillOwnsAll(f.usedSlots)
}

// Execute executes a request and appends its reply to b. After an error, nothing was
// executed. The caller executes RESP commands itself; see IsCommand.
func (f *ForwardedCall) Execute(b, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return b, ErrMalformed
	}
	op, body, r := request[0], request[1:], &f.request
	switch op {
	case opReportDenials:
		return b, f.countDenials(body)
	case opCharge:
		return b, f.charge(body)
	case opScan, opScanPrevious:
		return f.scan(b, op, body)
	case opPrevious, opBill:
		return f.bill(b, op, body)
	}
	if err := r.read(body); err != nil {
		return b, err
	}
	for i := range r.buckets {
		if !f.usedSlots.add(f.e.cfg.Ownership, r.buckets[i].Slot) {
			return b, ErrNotOwner
		}
	}
	switch {
	case op == opDecide, (op == opOverdraw || op == opSubtract) && r.isHit(op) && f.e.cfg.PolicyBuckets != nil:
		return f.decide(b, op)
	case op == opGiveBack && r.id.By != 0 && f.e.cfg.PolicyBuckets != nil:
		return binary.AppendUvarint(b, f.e.giveBack(r, f.now)), nil
	}
	return b, ErrMalformed
}

func (f *ForwardedCall) decide(b []byte, op byte) ([]byte, error) {
	r := &f.request
	// The Raft log must record that request IDs are in use. RequireIDs does that here, because the
	// sender may be a gateway, which cannot.
	if r.req.ID != 0 {
		if err := f.e.RequireIDs(); err != nil {
			return b, err
		}
	}
	out := f.decisions[:len(r.buckets)]
	var newer []byte
	if op == opDecide && r.policies {
		if f.e.cfg.Policies == nil {
			return b, errNoPolicies
		}
		newer = f.useNewerPolicies()
	}
	if op == opSubtract && f.e.cfg.Policies != nil && len(f.useNewerPolicies()) > 0 {
		r.req.Cost = 0 // the rest of a stock must not return to what may be a quota by now
	}
	var charged bool
	var err error
	if r.isEarly() {
		charged, err = f.e.cfg.PolicyBuckets.TakeEarly(r.id, r.buckets, r.req, f.now, out)
	} else {
		err = f.e.execute(op, r, f.now, out)
	}
	// Encode the refusal "too many request IDs" as a decision. After an error, the sending node
	// would treat this node as unavailable and decide with its fallback.
	if errors.Is(err, limit.ErrTooManyIDs) {
		return appendDecisions(b, []limit.Decision{{Allowed: tooManyIDs}}), nil
	}
	if err != nil {
		return b, err
	}
	if b = appendDecisions(b, out); charged {
		b = append(b, chargedEarly)
	}
	return append(b, newer...), nil
}

// useNewerPolicies replaces the request's specs if this node knows newer versions of
// their policies than the sender. It returns the part of the reply that lists them. It also
// marks the buckets whose windows may not be those of this node's policies.
func (f *ForwardedCall) useNewerPolicies() (list []byte) {
	r := &f.request
	if r.newestPolicy == 0 {
		return nil
	}
	view := f.e.cfg.Policies.View()
	for i := range r.buckets {
		bucket := &r.buckets[i]
		// No version shows a change of a record's anchor, which only quotas have.
		bucket.Foreign = r.newestPolicy > view.Newest() || policy.IsQuota(bucket.Spec)
		if rule := view.Newer(bucket.Key, r.newestPolicy); rule != nil && rule.Spec.Algorithm.Check(bucket.Request(r.req)) == nil {
			bucket.Spec, bucket.Strict, bucket.Penalty = rule.Spec, rule.Strict(), rule.Penalty
			list = appendSpec(binary.AppendUvarint(append(list, byte(i)), rule.Version), bucket)
		}
	}
	return list
}

func (f *ForwardedCall) countDenials(body []byte) error {
	var report denialReport
	if report.read(body) != nil || f.e.cfg.Ownership.Slot(report.key) != report.slot {
		return ErrMalformed
	}
	if err := f.UseSlot(report.slot); err != nil {
		return err
	}
	f.e.cfg.Keys.NoteDenied(report.key, report.count, f.now)
	return nil
}

// execute executes opDecide, opOverdraw or opSubtract on buckets that this node owns, and writes one
// decision per bucket to out. If r has a TakeID, giveBack can undo the charge.
func (e *Engine) execute(op byte, r *wireRequest, now int64, out []limit.Decision) (err error) {
	req, first := r.req, &r.buckets[0]
	switch op {
	case opOverdraw:
		req.Overdraw = true
	case opSubtract:
		if _, _, _, err := e.cfg.PolicyBuckets.RefundPolicy(first.Slot, first.Key, req.Cost, now); err != nil {
			return err
		}
		req.Cost = 0
	}
	switch {
	case !r.policies:
		out[0], err = e.cfg.Keys.Decide(first.Key, first.Spec, req, now)
	case r.id.By != 0:
		_, err = e.cfg.PolicyBuckets.Take(r.id, r.buckets, req, now, out)
	default:
		_, err = e.cfg.PolicyBuckets.DecideAll(r.buckets, req, now, out)
	}
	return err
}

// giveBack undoes the charge r.id, and returns the number of buckets that stay charged.
func (e *Engine) giveBack(r *wireRequest, now int64) (lost uint64) {
	for i := range r.buckets {
		if r.buckets[i].Request(r.req).Charges() && !e.cfg.PolicyBuckets.GiveBack(r.id, r.buckets[i].Slot, r.buckets[i].Key, now) {
			lost++
		}
	}
	return lost
}
