package decide

import (
	"errors"
	"slices"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ForwardedCall is the owner's side of forwarding. It executes the requests of one
// call from another node, and never forwards them again. It is a cluster.Answerer.
type ForwardedCall struct {
	e         *Engine
	now       int64
	member    bool // the sender is no gateway
	usedSlots usedSlots

	// Reused buffers.
	request   owner.Message
	decisions [owner.MaxBuckets]limit.Decision
	keys      [][]byte
}

// BeginForwarded begins a call with about n requests. member is false if a gateway has sent it.
func (e *Engine) BeginForwarded(member bool, n int, now int64) *ForwardedCall {
	f, ok := e.forwardedCalls.Get().(*ForwardedCall)
	if !ok {
		f = &ForwardedCall{e: e}
	}
	f.member, f.now = member, now
	f.usedSlots = slices.Grow(f.usedSlots[:0], n)
	return f
}

// Foresee loads the buckets of the next Allow requests into the CPU cache.
func (f *ForwardedCall) Foresee(requests [][]byte) {
	f.keys = f.keys[:0]
	for _, request := range requests {
		if key := owner.AllowKey(request); key != nil {
			f.keys = append(f.keys, key)
		}
	}
	if len(f.keys) > 1 {
		f.e.cfg.Preloader.Expect(f.keys)
	}
	clear(f.keys) // the keys point into the requests, and would prevent their garbage collection
}

// useSlot reports whether this node serves slot. If so, it records that a reply depends on the slot, so
// that Holds checks its ownership again.
func (f *ForwardedCall) useSlot(slot uint16) bool { return f.usedSlots.add(f.e.cfg.Ownership, slot) }

// Settle follows the last request. It waits until the call's charges are on disk if --sync is always.
func (f *ForwardedCall) Settle() { f.e.WaitDurable() }

// Holds reports whether the replies may be sent: this node must have a valid lease, and still own all slots that
// they used. Replies that used no slot need no lease. Holds does not block. It ends the call, so f must not be
// used afterwards.
func (f *ForwardedCall) Holds() bool {
	defer f.e.forwardedCalls.Put(f)
	return len(f.usedSlots) == 0 || f.e.ReadLease().stillOwnsAll(f.usedSlots)
}

// Answer executes a request and appends its reply to b. After an error, nothing was executed.
func (f *ForwardedCall) Answer(b, request []byte) ([]byte, error) {
	if len(request) == 0 {
		return b, owner.ErrMalformed
	}
	op, r := request[0], &f.request
	if !owner.IsDecision(op) {
		store := owner.Store{Node: &f.e.node, Buckets: f.e.cfg.Store, UseSlot: f.useSlot}
		return store.Execute(b, request, f.member, f.now)
	}
	if err := r.Read(request[1:]); err != nil {
		return b, err
	}
	for i := range r.Buckets {
		if !f.useSlot(r.Buckets[i].Slot) {
			return b, owner.ErrNotOwner
		}
	}
	if op != owner.OpDecide && !r.IsHit(op) {
		return b, owner.ErrMalformed
	}
	return f.decide(b, op)
}

func (f *ForwardedCall) decide(b []byte, op byte) ([]byte, error) {
	r := &f.request
	out := f.decisions[:len(r.Buckets)]
	var newer []byte
	if op == owner.OpDecide && r.Policies {
		newer = f.useNewerPolicies()
	}
	if op == owner.OpSubtract && len(f.useNewerPolicies()) > 0 {
		r.Request.Cost = 0 // the rest of a stock must not return to what may be a quota by now
	}
	var charged bool
	var err error
	if r.IsEarly() {
		charged, err = f.e.cfg.Store.TakeEarly(r.ID, r.Buckets, r.Request, f.now, out)
	} else {
		err = f.e.execute(op, r, f.now, out)
	}
	// Encode the refusal "too many request IDs" as a decision. After an error, the sending node
	// would treat this node as unavailable and decide with its fallback.
	if errors.Is(err, limit.ErrTooManyIDs) {
		return owner.AppendDecisions(b, []limit.Decision{{Allowed: owner.TooManyIDs}}), nil
	}
	if err != nil {
		return b, err
	}
	if b = owner.AppendDecisions(b, out); charged {
		b = append(b, owner.ChargedEarly)
	}
	return append(b, newer...), nil
}

// useNewerPolicies replaces the request's specs if this node knows newer versions of
// their policies than the sender. It returns the part of the reply that lists them. It also
// marks the buckets whose windows may not be those of this node's policies.
func (f *ForwardedCall) useNewerPolicies() (list []byte) {
	r := &f.request
	if r.NewestPolicy == 0 {
		return nil
	}
	view := f.e.cfg.Policies.View()
	for i := range r.Buckets {
		bucket := &r.Buckets[i]
		// No version shows a change of a record's anchor, which only quotas have.
		bucket.Foreign = r.NewestPolicy > view.Newest() || policy.IsQuota(bucket.Spec)
		if rule := view.Newer(bucket.Key, r.NewestPolicy); rule != nil && rule.Spec.Algorithm.Check(bucket.Request(r.Request)) == nil {
			owner.UseRule(bucket, rule)
			list = (&owner.Newer{Index: byte(i), Version: rule.Version, Bucket: *bucket}).Append(list)
		}
	}
	return list
}

// execute executes owner.OpDecide, owner.OpOverdraw or owner.OpSubtract on buckets that this node owns, and writes one
// decision per bucket to out. If r has a TakeID, owner.GiveBack can undo the charge.
func (e *Engine) execute(op byte, r *owner.Message, now int64, out []limit.Decision) (err error) {
	req, first := r.Request, &r.Buckets[0]
	switch op {
	case owner.OpOverdraw:
		req.Overdraw = true
	case owner.OpSubtract:
		if _, _, _, err := e.cfg.Store.RefundPolicy(first.Slot, first.Key, req.Cost, now); err != nil {
			return err
		}
		req.Cost = 0
	}
	switch {
	case !r.Policies:
		out[0], err = e.cfg.Store.Decide(first.Key, first.Spec, req, now)
	case r.ID.By != 0:
		_, err = e.cfg.Store.Take(r.ID, r.Buckets, req, now, out)
	default:
		_, err = e.cfg.Store.DecideAll(r.Buckets, req, now, out)
	}
	return err
}
