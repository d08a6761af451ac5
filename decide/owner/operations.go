package owner

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/state/account"
)

// operationOf returns an empty operation with the given code, or nil. The codes 1, 5 and 6 are decisions, and 3
// and 10 are retired. The last release must keep understanding every code and its fields.
func operationOf(code byte) Operation {
	return cmp.Or(
		withCode[Refund](code), withCode[Reset](code), withCode[Pause](code), withCode[Inspect](code),
		withCode[Bill](code), withCode[Scan](code), withCode[ScanPrevious](code),
		withCode[NoteDenied](code), withCode[GiveBack](code), withCode[Charge](code), withCode[HasCopy](code),
	)
}

// Refund returns units to a bucket. Of a key's buckets, that is the one for Ref.Spec, or else the one charged last.
type Refund struct {
	Bucket
	Outcome
	Units int64

	Returned  int64 // the units that the bucket got back
	Remaining int64 // the units available afterwards; valid if Found is set
	Found     bool  // false for an unknown or full bucket
}

func (*Refund) kind() kind { return kind{code: 12, effect: Refunds, named: true} }

func (o *Refund) request(c *codec) {
	c.bucket(&o.Bucket)
	number(c, &o.Units, limit.MaxUnits)
}

func (o *Refund) reply(c *codec) {
	c.flag(&o.Found)
	c.signed(&o.Returned, &o.Remaining)
}

func (o *Refund) run(s *Store, now int64) (err error) {
	switch {
	case s.LacksCopy(o.Ref.Slot): // the returning count would undo the refund
		return NoCopy(o.Ref.Slot, "refund")
	case o.Rule == nil && o.Ref.Spec.Limit > 0:
		o.Returned, o.Remaining, o.Found, err = s.Buckets.RefundLimit(o.Ref.Key, o.Ref.Spec, o.Units, now)
	case o.Rule == nil:
		o.Returned, o.Remaining, o.Found, err = s.Buckets.Refund(o.Ref.Key, o.Units, now)
	default:
		err = o.refundPolicy(s, now)
	}
	if err != nil {
		return &Refusal{Invalid, err} // the bucket's algorithm has no refunds
	}
	return nil
}

// refundPolicy refunds to a policy's bucket. That has the limit of its last charge, so a quota's plan decides Remaining.
// The plan may have changed since, and need not be the named policy.
func (o *Refund) refundPolicy(s *Store, now int64) (err error) {
	var plan policy.Plan
	if policy.KeepsPrevious(o.Ref.Spec) {
		plan = s.All.Accounts.Bill(o.Ref.Slot, o.Ref.Key, now).Current.Plan
	}
	o.Returned, o.Remaining, o.Found, err = s.Buckets.RefundPolicy(o.Ref.Slot, o.Ref.Key, o.Units, now)
	s.All.Contenders.Refund(&o.Ref, o.Returned, now)
	if !o.Found || plan == (policy.Plan{}) {
		return err
	}
	current := policy.Ask{Slot: o.Ref.Slot, Key: o.Ref.Key, Spec: o.Ref.Spec}
	current.Spec.Limit = plan.Total()
	current.Spec = current.Spec.WithOverage(plan.Overage)
	if d, err := s.peek(&current, limit.Request{Peek: true}, now); err == nil {
		o.Remaining = d.Remaining
	}
	return err
}

// Reset fills a bucket and ends its penalty. See Node.CheckQuotaReset for when it is refused.
type Reset struct {
	Bucket
	Outcome

	Changed bool // it had used units or a penalty, or a failed node would have brought units back to it
}

func (*Reset) kind() kind {
	return kind{code: 13, effect: Fills, named: true, membersOnly: true}
}

func (o *Reset) request(c *codec) { c.bucket(&o.Bucket) }
func (o *Reset) reply(c *codec)   { c.flag(&o.Changed) }

func (o *Reset) run(s *Store, now int64) error {
	if err := s.CheckQuotaReset(o.Ref.Slot); err != nil && o.mayBeQuota(s, now) {
		return err
	}
	s.Forget(&o.Ref, Fills)
	if o.Rule == nil {
		o.Changed = s.Buckets.Reset(o.Ref.Key, now)
	} else {
		o.Changed = s.Buckets.ResetPolicy(o.Ref, now)
	}
	o.Changed = o.Changed || s.LacksCopy(o.Ref.Slot)
	return nil
}

// mayBeQuota reports whether the bucket is a quota, or is not stored here, so that only a failed node may know its limit.
func (o *Reset) mayBeQuota(s *Store, now int64) bool {
	if o.Rule != nil && o.HasSpec() {
		return o.Ref.Spec.IsQuota()
	}
	if o.Rule != nil {
		info, found := s.Buckets.InspectPolicy(o.Ref.Slot, o.Ref.Key, now)
		return !found || info.Spec.IsQuota()
	}
	all := s.Buckets.InspectAll(o.Ref.Key, now)
	return len(all) == 0 || slices.ContainsFunc(all, func(info state.Info) bool { return info.Spec.IsQuota() })
}

// HasCopy is refused while its slot is served without its earlier counts.
type HasCopy struct {
	Bucket
	Outcome
}

func (*HasCopy) kind() kind         { return kind{code: 16} }
func (o *HasCopy) request(c *codec) { number(c, &o.Ref.Slot, MaxSlot) }
func (*HasCopy) reply(*codec)       {}

func (o *HasCopy) run(s *Store, _ int64) error {
	if s.LacksCopy(o.Ref.Slot) {
		return NoCopy(o.Ref.Slot, "command")
	}
	return nil
}

// Pause pauses the bucket of a key, which has the limit Ref.Spec; see limit.Pause.
type Pause struct {
	Bucket
	Outcome
	Length int64 // whole milliseconds, above 0

	Decision limit.Decision
}

func (*Pause) kind() kind { return kind{code: 14, effect: Changes, named: true} }

func (o *Pause) request(c *codec) {
	c.bucket(&o.Bucket)
	number(c, &o.Length, math.MaxInt64)
	c.in.Require(o.Rule == nil && o.Ref.Spec.Limit > 0 && o.Ref.Spec.CheckPause(o.Length) == nil)
}

func (o *Pause) reply(c *codec) { c.decision(&o.Decision) }

func (o *Pause) run(s *Store, now int64) (err error) {
	o.Decision, err = s.Buckets.Pause(o.Ref.Key, o.Ref.Spec, o.Length, now)
	return err
}

// Inspect describes a bucket as it is stored. Of a key's buckets in use, that is the one charged last.
type Inspect struct {
	Bucket
	Outcome

	Found     bool // false for an unknown or full bucket without a penalty; the other results are then zero
	Info      state.Info
	PenaltyMS int64 // the time until a running penalty ends
	FullIn    int64 // the time until all buckets of a key are full
	FullAt    int64 // the same as a date
	WaitMS    int64 // the wait of a request for one unit if none remains, or 0 if it is unknown

	Others []state.Info // a key's further buckets in use; see InspectAll
}

// InspectAll returns an Inspect that also sets Others. It asks for them by naming the key with any spec.
func InspectAll(bucket Bucket) *Inspect {
	if bucket.Rule == nil {
		bucket = OfLimit(bucket.Ref.Key, limit.Spec{Limit: 1, Window: limit.MinWindow})
	}
	return &Inspect{Bucket: bucket}
}

// All returns Info and Others.
func (o *Inspect) All() []state.Info { return append([]state.Info{o.Info}, o.Others...) }

// Emptiest returns the bucket of All that has the fewest units left.
func (o *Inspect) Emptiest() state.Info {
	return slices.MinFunc(o.All(), func(a, b state.Info) int { return cmp.Compare(a.Remaining, b.Remaining) })
}

// Longest returns the bucket of All that has the longest window.
func (o *Inspect) Longest() state.Info {
	return slices.MaxFunc(o.All(), func(a, b state.Info) int { return cmp.Compare(a.Spec.Window, b.Spec.Window) })
}

func (*Inspect) kind() kind         { return kind{code: 15, named: true} }
func (o *Inspect) request(c *codec) { c.bucket(&o.Bucket) }

func (o *Inspect) reply(c *codec) {
	if o.Found = c.more(o.Found); o.Found {
		c.info(&o.Info)
		c.signed(&o.PenaltyMS, &o.FullIn, &o.FullAt, &o.WaitMS)
		list(c, &o.Others, c.info)
	}
}

func (o *Inspect) run(s *Store, now int64) error {
	if o.Rule == nil {
		if o.Ref.Spec.Limit == 0 {
			o.Info, o.Found = s.Buckets.Inspect(o.Ref.Key, now)
		} else if all := s.Buckets.InspectAll(o.Ref.Key, now); len(all) > 0 {
			o.Info, o.Others, o.Found = all[0], all[1:], true
		}
		if o.Found {
			o.FullIn, _ = s.Buckets.FullIn(o.Ref.Key, now)
			o.FullAt = now + o.FullIn
			o.WaitMS = o.wait(s, now)
		}
		return nil
	}
	if o.Info, o.Found = s.Buckets.InspectPolicy(o.Ref.Slot, o.Ref.Key, now); o.Found {
		o.WaitMS = o.wait(s, now)
	}
	if o.Ref.Penalty == 0 {
		return nil
	}
	// Only a penalty denies a cost of 0.
	if d, err := s.peek(&o.Ref, limit.Request{Peek: true}, now); err == nil && d.Allowed == 0 {
		o.PenaltyMS = d.WaitMS
	}
	if !o.Found && o.PenaltyMS > 0 {
		o.Info, o.Found = state.Info{Spec: o.Ref.Spec, Remaining: o.Ref.Spec.Capacity()}, true
	}
	return nil
}

// wait peeks at an empty bucket with the limit that it has stored. A peek that fails leaves the wait unknown.
func (o *Inspect) wait(s *Store, now int64) int64 {
	var d limit.Decision
	oneUnit := limit.Request{Cost: 1, Peek: true}
	switch {
	case o.Info.Remaining > 0:
	case o.Rule == nil:
		d, _ = s.Buckets.Decide(o.Ref.Key, o.Info.Spec, oneUnit, now)
	default:
		d, _ = s.peek(&policy.Ask{Slot: o.Ref.Slot, Key: o.Ref.Key, Spec: o.Info.Spec}, oneUnit, now)
	}
	return d.WaitMS
}

// Peek decides a request for one bucket of a policy without charging it. To another node, it is a decision.
type Peek struct {
	Bucket
	Outcome
	Request limit.Request // with Peek set

	Decision limit.Decision
}

func (*Peek) kind() kind { return kind{code: OpDecide} }

func (o *Peek) request(c *codec) {
	c.message(&Message{Policies: true, Buckets: []policy.Ask{o.Ref}, Request: o.Request})
}

func (o *Peek) reply(c *codec) {
	c.decision(&o.Decision)
	c.in.Require(o.Decision.Allowed != TooManyIDs)
}

func (o *Peek) run(s *Store, now int64) (err error) {
	o.Decision, err = s.peek(&o.Ref, o.Request, now)
	return err
}

// Bill reads what is billed of a quota's windows.
type Bill struct {
	Bucket
	Outcome

	Bill account.Bill
}

func (*Bill) kind() kind         { return kind{code: 11} }
func (o *Bill) request(c *codec) { c.key(&o.Ref) }

func (o *Bill) reply(c *codec) {
	c.terms(&o.Bill.Current)
	list(c, &o.Bill.Ended, func(w *account.Window) {
		number(c, &w.Start, math.MaxInt64)
		number(c, &w.End, math.MaxInt64)
		number(c, &w.Used, limit.MaxUnits)
		c.terms(&w.Terms)
	})
}

func (o *Bill) run(s *Store, now int64) error {
	o.Bill = s.All.Accounts.Bill(o.Ref.Slot, o.Ref.Key, now)
	return nil
}

// Scan lists the used buckets whose keys have a prefix. Ref.Slot must be that of From.
type Scan struct {
	Bucket
	Outcome
	From   Cursor
	Prefix []byte

	Next    Cursor
	Buckets []policy.Ask // each with the spec of its last charge
}

func (*Scan) kind() kind { return kind{code: 7} }

func (o *Scan) request(c *codec) {
	c.cursor(&o.From)
	c.bytes(&o.Prefix)
	c.in.Require(!o.From.Done())
	o.Ref.Slot = o.From.Slot
}

func (o *Scan) reply(c *codec) {
	if c.reads { // the keys outlast the reply
		c.in = wire.NewReader(bytes.Clone(c.in.Rest()))
	}
	c.cursor(&o.Next)
	list(c, &o.Buckets, func(bucket *policy.Ask) {
		c.key(bucket)
		c.spec(bucket)
	})
}

func (o *Scan) run(s *Store, now int64) error { return s.scan(o, (*state.Store).ScanPolicies, now) }

// ScanPrevious is a Scan of the buckets that have a previous window.
type ScanPrevious struct{ Scan }

func (*ScanPrevious) kind() kind { return kind{code: 9} }

func (o *ScanPrevious) run(s *Store, now int64) error {
	return s.scan(&o.Scan, (*state.Store).ScanPrevious, now)
}

// NoteDenied tells the owner of a key how many of its requests another node's cache has denied.
type NoteDenied struct {
	Bucket
	Outcome
	Count int64
}

func (*NoteDenied) kind() kind   { return kind{code: 4} }
func (*NoteDenied) reply(*codec) {}

func (o *NoteDenied) request(c *codec) {
	c.key(&o.Ref)
	number(c, &o.Count, limit.MaxUnits)
}

func (o *NoteDenied) run(s *Store, now int64) error {
	if !s.resolve(&o.Bucket, now) {
		return ErrMalformed
	}
	s.All.NoteDenied(o.Ref.Key, o.Count, now)
	return nil
}

// GiveBack undoes the charge that a decision has made under Message.ID. Ref.Slot must be that of its first bucket.
type GiveBack struct {
	Bucket
	Outcome
	Message Message

	Lost uint64 // the number of buckets that stay charged
}

func (*GiveBack) kind() kind       { return kind{code: 2, effect: Changes} }
func (o *GiveBack) reply(c *codec) { c.unsigned(&o.Lost) }

func (o *GiveBack) request(c *codec) {
	c.message(&o.Message)
	if c.in.Require(o.Message.ID.By != 0); c.in.Err() == nil {
		o.Ref.Slot = o.Message.Buckets[0].Slot
	}
}

func (o *GiveBack) run(s *Store, now int64) error {
	m := &o.Message
	for _, bucket := range m.Buckets {
		if !s.UseSlot(bucket.Slot) {
			return ErrNotOwner
		}
	}
	for _, bucket := range m.Buckets {
		if bucket.Request(m.Request).Charges() && !s.All.GiveBack(m.ID, bucket.Slot, bucket.Key, now) {
			o.Lost++
		}
	}
	return nil
}

// Charge adds the units that a fallback has allowed to their bucket. Ref.Slot must be that of Section.
type Charge struct {
	Bucket
	Outcome
	Section snapshot.Slot // with one record, or none for a probe
}

func (*Charge) kind() kind   { return kind{code: 8, effect: Changes} }
func (*Charge) reply(*codec) {}

func (o *Charge) request(c *codec) {
	c.section(&o.Section)
	c.in.Require(len(o.Section.Records) <= 1)
	o.Ref.Slot = o.Section.Slot
}

func (o *Charge) run(s *Store, now int64) error {
	if len(o.Section.Records) == 0 {
		return nil
	}
	record := &o.Section.Records[0]
	misplaced := !record.Policy && state.Slot(record.Key) != o.Ref.Slot
	if record.Gone || record.Spec.Algorithm == limit.Concurrency || misplaced {
		return ErrMalformed
	}
	return s.All.Accounts.Add(o.Ref.Slot, record, now)
}
