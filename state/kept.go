package state

import (
	"encoding/binary"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state/account"
)

// This file finds the kept counts of a bucket, and repeats its charges in them. Unexported functions need the slot locked.

func (s *Store) hasKept(slot uint16) bool { return s.kept[slot].Load() > 0 }

// locateKept returns the address of an entry of a kept count.
func (s *Store) locateKept(sl *slot, k kind, id account.KeptID) address {
	key := make([]byte, 0, len(kinds[k].prefix)+2*binary.MaxVarintLen64+len(id.FromName)+len(id.To))
	key = binary.AppendUvarint(append(key, kinds[k].prefix...), id.Edit)
	return s.locatePolicy(sl.number, append(wire.AppendBytes(key, id.FromName), id.To...))
}

// parseKept is the reverse of locateKept.
func parseKept(key []byte) account.KeptID {
	r := wire.NewReader(key)
	r.Take(len(kinds[keptKind].prefix))
	return account.KeptID{Edit: r.Uvarint(), FromName: r.Bytes(), To: r.Rest()}
}

// KeepCounts makes the store follow the detours in the policies that current returns; see policy.Detour.
// current runs in every decision of a policy, possibly with a slot locked. Also call TidyKept and
// FollowSchedules regularly. The records in these policies say which clients are customers, who are evicted last.
func (s *Store) KeepCounts(current func() *policy.View) { s.currentView.Store(&current) }

// view returns the node's policies. To act on them, read them after locking the slot: with older ones, a
// count could be kept anew after its undo.
func (s *Store) view() *policy.View {
	if current := s.currentView.Load(); current != nil {
		return (*current)()
	}
	return &s.noPolicies
}

// detoursOf is View.Detours for the bucket to which an entry belongs.
func (s *Store) detoursOf(at *address, chargedLimit, now int64) []policy.Detour {
	bucket := at.kind.bucketKey(at.key)
	if bucket == nil {
		return nil
	}
	return s.view().Detours(bucket, chargedLimit, now)
}

// followDetours finds the detours of t's buckets, and brings back what has been undone. It returns the
// policies that it has used.
func (s *Store) followDetours(t *multiDecide) *policy.View {
	if t.parts[0].kind.ofKey() {
		return &s.noPolicies
	}
	view := s.view()
	for i := range t.parts {
		p := &t.parts[i]
		if p.detours = view.Detours(p.key, p.spec.Limit, p.now); p.detours != nil {
			s.bringBack(&p.address, p.detours, p.now)
		}
	}
	return view
}

// useOwnWindows makes a charge follow the windows that its quota has in view, this node's policies. A sender
// that is ahead would convert the bucket before its count is kept, and one that lags would repeat the mistake,
// or charge a window that a new billing date has ended. e is the bucket's entry, or nil.
func (s *Store) useOwnWindows(q *decideArgs, e *entry, view *policy.View) {
	if !q.req.Charges() || (!q.foreign || q.detours == nil) && e != nil && limit.SameWindows(*s.specs.at(e.bits), q.spec) {
		return
	}
	own, _, ok := view.Schedule(q.key)
	if !ok || !policy.IsQuota(own) && q.detours == nil || limit.SameWindows(own, q.spec) || own.Algorithm.Check(q.req) != nil {
		return
	}
	// A shared or granted bucket has a limit of its own.
	if own.Algorithm == limit.FixedWindow && own.Window == q.spec.Window {
		own.Limit, own.Burst = q.spec.Limit, q.spec.Limit+q.spec.Overage()
	} else if e != nil && limit.SameWindows(own, *s.specs.at(e.bits)) {
		own = *s.specs.at(e.bits)
	}
	q.spec = own
}

// countInKept is Account.CountInKept for a bucket of sl. Every decision during a detour comes here, so it
// loads the account only to start a kept count.
func (s *Store) countInKept(sl *slot, detours []policy.Detour, units, now int64) {
	for i := range detours {
		d := &detours[i]
		if !d.Counts || d.UndoneBy != 0 && !s.hasKept(sl.number) {
			continue
		}
		at := s.locateKept(sl, keptKind, account.KeptIDOf(d))
		switch e := sl.find(&at); {
		case e == nil && d.UndoneBy == 0:
			s.edit(&at, now, func(a *loaded) { a.CountInKept(detours[i:i+1], units) })
		case e != nil && units != 0:
			c := s.adjustment(&at, e, now)
			s.memory.adjust(s.apply(&c, e, func() bool {
				limit.Count(c.spec, &c.bucket, now, units)
				return true
			}))
			e.setCharged(now)
		}
	}
}
