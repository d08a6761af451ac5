package state

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state/account"
)

// KeptCounts repeats the charges of a bucket in its kept counts. After an undo, a kept count returns to its bucket
// before the bucket's next use, or when Tidy finds it. Most unexported methods need the slot locked.
type KeptCounts struct {
	store      *Store
	inSlot     [Slots]atomic.Int32 // the number of kept counts in each slot
	tidiedAt   int64               // the time of Tidy's last search
	tidiedUndo uint64              // the last undo that it has seen
}

func (kc *KeptCounts) has(slot uint16) bool { return kc.inSlot[slot].Load() > 0 }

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
// current runs in every decision of a policy, possibly with a slot locked. Also call Tidy and
// Schedules.Follow regularly. The records in these policies say which clients are customers, who are evicted last.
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
func (kc *KeptCounts) detoursOf(at *address, chargedLimit, now int64) []policy.Detour {
	bucket := at.kind.bucketKey(at.key)
	if bucket == nil {
		return nil
	}
	return kc.store.view().Detours(bucket, chargedLimit, now)
}

// followDetours finds the detours of t's buckets, and brings back what has been undone. It returns the
// policies that it has used.
func (kc *KeptCounts) followDetours(t *multiDecide) *policy.View {
	if t.parts[0].kind.ofKey() {
		return &kc.store.noPolicies
	}
	view := kc.store.view()
	for i := range t.parts {
		p := &t.parts[i]
		if p.detours = view.Detours(p.key, p.spec.Limit, p.now); p.detours != nil {
			kc.bringBack(&p.address, p.detours, p.now)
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

// count is Account.CountInKept for a bucket of sl. Every decision during a detour comes here, so it
// loads the account only to start a kept count.
func (kc *KeptCounts) count(sl *slot, detours []policy.Detour, units, now int64) {
	for i := range detours {
		d := &detours[i]
		if !d.Counts || d.UndoneBy != 0 && !kc.has(sl.number) {
			continue
		}
		at := kc.store.locateKept(sl, keptKind, account.KeptIDOf(d))
		switch e := sl.find(&at); {
		case e == nil && d.UndoneBy == 0:
			kc.store.Accounts.edit(&at, now, func(a *loaded) { a.CountInKept(detours[i:i+1], units) })
		case e != nil && units != 0:
			c := kc.store.adjustment(&at, e, now)
			kc.store.memory.adjust(kc.store.apply(&c, e, func() bool {
				limit.Count(c.spec, &c.bucket, now, units)
				return true
			}))
			e.setCharged(now)
		}
	}
}

// tidyInterval is the nanoseconds between two searches for kept counts whose detours have ended. A kept count
// also stays that long after its arrival, because a replica may get it before it knows the detour.
const tidyInterval = 600 * 1_000_000_000

// Tidy brings back the counts after a user's undo, and deletes the kept counts that no undo can reach. It
// does nothing unless there was an undo or ten minutes have passed. serves reports whether the node decides for
// a slot, which is then complete. Calls must not run concurrently.
func (kc *KeptCounts) Tidy(now int64, serves func(slot uint16) bool) {
	lastUndo := kc.store.view().LastUndo()
	if lastUndo == kc.tidiedUndo && now-kc.tidiedAt < tidyInterval {
		return
	}
	kc.tidiedAt, kc.tidiedUndo = now, lastUndo
	var slice yield.Slice
	for slot := range uint16(Slots) {
		if kc.has(slot) {
			kc.tidySlot(&kc.store.slots[slot], now, serves(slot), &slice)
		}
	}
}

// listedSlot returns a slot that the node serves, for a listing from position pos. Before the first step, it brings
// back what has been undone. The slot must not be locked.
func (kc *KeptCounts) listedSlot(slot uint16, pos uint64, now int64) *slot {
	sl := &kc.store.slots[slot%Slots]
	if pos == 0 && kc.has(sl.number) && kc.store.view().LastUndo() != 0 {
		kc.tidySlot(sl, now, true, nil)
	}
	return sl
}

func (kc *KeptCounts) tidySlot(sl *slot, now int64, served bool, slice *yield.Slice) {
	var undone []address
	sl.walkAll(slice.Check, func(h uint64, e *entry) {
		if !e.kind().isKept() {
			return
		}
		id := parseKept(e.key())
		detours := kc.store.view().Detours(id.To, 0, now)
		switch i := slices.IndexFunc(detours, func(d policy.Detour) bool { return d.Edit == id.Edit }); {
		case i < 0 && e.idle(now) > tidyInterval:
			kc.store.deleteAndRecord(sl, h, e, kc.store.collect, mayOmit)
		case i >= 0 && detours[i].UndoneBy != 0 && served:
			undone = append(undone, kc.store.locatePolicy(sl.number, detours[i].To))
		}
	})
	for i := range undone {
		sl.mu.Lock()
		kc.followUndo(&undone[i], 0, now)
		sl.mu.Unlock()
		slice.Check()
	}
}

// followUndo must precede any use of an entry other than a decision. Its slot must be locked.
func (kc *KeptCounts) followUndo(at *address, chargedLimit, now int64) {
	kc.bringBack(at, kc.detoursOf(at, chargedLimit, now), now)
}

// bringBack calls Account.Undo if an undone one among the detours of an entry may have left anything. The slot must be locked.
func (kc *KeptCounts) bringBack(at *address, detours []policy.Detour, now int64) {
	awaitsUndo := func(d policy.Detour) bool {
		isStored := func(k kind) bool {
			return at.slot.find(new(kc.store.locateKept(at.slot, k, account.KeptIDOf(&d)))) != nil
		}
		return d.UndoneBy != 0 && (d.Moves() || isStored(keptKind) || isStored(keptClosedKind))
	}
	if kc.has(at.slot.number) && slices.ContainsFunc(detours, awaitsUndo) {
		kc.store.Accounts.edit(at, now, func(a *loaded) { a.Undo(detours) })
	}
}
