package decide

import (
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Confirmation checks, right before a batch of replies is sent, that this node still owns the slots
// in which it decided. Otherwise an old and a new owner could allow the same units.
type Confirmation struct {
	ownership  Ownership
	leaseValid bool
}

// Confirm returns a Confirmation, which checks that this node still owns the slots of its unsent
// results. It first waits for the disk (WaitDurable), and then reads whether this node's lease is
// valid. The caller of a Pipeline calls Confirm once per batch, right before it replies.
func (e *Engine) Confirm() Confirmation {
	e.WaitDurable()
	return e.ReadLease()
}

// WaitDurable blocks until all earlier charges are on disk if --sync is always. Otherwise it
// returns at once.
func (e *Engine) WaitDurable() {
	if e.cfg.Disk != nil {
		e.cfg.Disk.Durable()
	}
}

// ReadLease is Confirm without the wait for the disk.
func (e *Engine) ReadLease() Confirmation {
	return Confirmation{e.cfg.Ownership, e.cfg.Ownership.MayAnswer()}
}

// StillOwns reports whether this node has a valid lease and still owns slot at that version. If
// not, the caller must discard a result decided in that slot, and send the result of AllowLost,
// CheckLost or SlotLost instead.
//
// A result whose reply must wait for other nodes is checked before that wait too. If it has passed then, it is
// confirmed, and needs only the lease: a later handover takes the charge along, so the result outlasts it.
// A handover gives running requests less time than a node waits for an owner.
func (c Confirmation) StillOwns(slot uint16, version uint64, confirmed bool) bool {
	if !c.leaseValid {
		return false
	}
	return confirmed || c.ownership.Holds(slot, version)
}

func (c Confirmation) stillOwnsAll(slots usedSlots) bool {
	for _, used := range slots {
		if !c.StillOwns(used.slot, used.version, used.confirmed) {
			return false
		}
	}
	return true
}

// usedSlots lists the slot versions that unsent results depend on.
type usedSlots []usedSlot

type usedSlot struct {
	slot      uint16
	confirmed bool // see Confirmation.StillOwns
	version   uint64
}

// add appends slot if this node serves it, and reports whether it does.
func (s *usedSlots) add(o Ownership, slot uint16) bool {
	version, ok := o.Serve(slot)
	if ok {
		*s = append(*s, usedSlot{slot: slot, version: version})
	}
	return ok
}

// confirmEarly confirms the slots that this node still owns. Their results must be complete.
func (s usedSlots) confirmEarly(e *Engine) {
	if len(s) == 0 {
		return
	}
	confirmation := e.ReadLease()
	for i, used := range s {
		s[i].confirmed = used.confirmed || confirmation.StillOwns(used.slot, used.version, false)
	}
}

// SlotLost counts an unknown outcome and returns ErrSlotLost. That error replaces a result if this
// node lost the slot before it replied, and no fallback decision applies.
func (e *Engine) SlotLost() error {
	e.counters.unknownOutcomes.Add(1)
	return ErrSlotLost
}

// AllowLost returns the fallback decision that replaces a result of Allow if this node lost the
// key's slot before it replied. The request is not sent to the new owner, because its charge may
// have moved there with the slot.
func (p *Pipeline) AllowLost(key []byte, spec limit.Spec, req limit.Request, now int64) (*Result, error) {
	if !p.forwards() {
		return nil, p.e.SlotLost()
	}
	k := &p.beginCheck(checkOptions{}).check
	k.setKey(state.Slot(key), 0, key, &spec, &req)
	if err := p.e.replaceOwner(k, now, ErrSlotLost); err != nil {
		return nil, err
	}
	p.e.logDenials(k, SourceFallback, now)
	p.result = Result{Decision: k.decisions[0], Source: SourceFallback}
	return &p.result, nil
}

// CheckLost returns the fallback decision that replaces a result of Check if this node lost the
// slot of one of the buckets before it replied. Like AllowLost, it forwards nothing.
func (p *Pipeline) CheckLost(about *policy.Request, req limit.Request, now int64) (*Result, error) {
	if !p.forwards() {
		return nil, p.e.SlotLost()
	}
	about.Now = now
	k, err := p.match(about, req)
	if err != nil {
		return nil, err
	}
	if k.blocked() {
		k.decideBlocks(now)
		return p.combine(k, SourceOwner), nil
	}
	if err := p.e.replaceOwner(k, now, ErrSlotLost); err != nil {
		return nil, err
	}
	k.capWaits(now)
	k.client.borrow(about)
	k.client.copyInto(requester{})
	p.e.logDenials(k, SourceFallback, now)
	return p.combine(k, SourceFallback), nil
}
