package state

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
	"github.com/rlserver/rlserver/state/account"
)

// Releases 0.4.0 to 0.8.0 went on counting a quota the old way after a change of its windows or its bucket, in a kept count.
// This file is the migration of these counts. They load and travel like any entry, but count nothing. The undo of their
// change puts them back once, and without one they expire.

const (
	// keptFor is the nanoseconds after its change for which a kept count stays, so that its owner can act on a late undo.
	keptFor = policy.UndoCorrectsFor + int64(time.Hour)
	// keptInterval is the nanoseconds between two searches for expired kept counts.
	keptInterval = int64(10 * time.Minute)
)

// The parts of a kept count.
const (
	keptCurrent = 'u' // in other windows, it has all units; for another bucket, those that were charged there
	keptClosed  = 'c' // the same for the previous window
	keptReset   = 'r' // the other bucket was reset: one unit in the window of that reset, or two if the next one was reset too
)

// keptKey is the key of a part of a kept count, after the prefix of keptKind.
type keptKey struct {
	part       byte
	change     uint64 // the ID in the history
	formerName []byte // the BucketName before the change
	charged    []byte // the key of the bucket after the change
}

func parseKept(key []byte) keptKey {
	r := wire.NewReader(keptKind.trim(key))
	return keptKey{part: r.Byte(), change: r.Uvarint(), formerName: r.Bytes(), charged: r.Rest()}
}

// former returns the key of the bucket before the change.
func (k *keptKey) former() []byte {
	r := wire.NewReader(k.charged)
	r.Bytes()
	return append(wire.AppendBytes(nil, k.formerName), r.Rest()...)
}

// keptCount is all parts with one key. A missing one is nil.
type keptCount struct {
	keptKey
	parts map[byte]*account.Count
}

// KeptCounts puts kept counts back, and deletes them.
type KeptCounts struct {
	store   *Store
	holding slotSet      // the slots that may have kept counts
	rounds  [Slots]int64 // the round in which each slot was last searched; the slot's lock guards it

	mu      sync.Mutex
	history func() *history.View
	latest  undos
}

// undos is what the history said at the start of a round. One begins with each undo, and after keptInterval.
type undos struct {
	round int64
	log   history.Log
	of    map[uint64]history.Change // by the ID of the change that they reverse; the first one counts
}

// UseHistory must precede the arrival of buckets, unless the node has no history.
func (kc *KeptCounts) UseHistory(current func() *history.View) { kc.history = current }

// Tidy puts back or deletes the kept counts that no request has come to. serves is as for Plans.Follow.
func (kc *KeptCounts) Tidy(now int64, serves func(slot uint16) bool) {
	var slice yield.Slice
	kc.holding.each(func(slot uint16) {
		if slice.Check(); serves(slot) {
			kc.follow(slot, now)
		}
	})
}

// noteArrival must follow the arrival of a kept count in a slot, which must be locked.
func (kc *KeptCounts) noteArrival(sl *slot) {
	kc.holding.add(sl.number)
	kc.rounds[sl.number] = 0
}

// merge stores r, a kept count of a returning copy, unless the slot has one or has had it.
func (kc *KeptCounts) merge(slot uint16, r *Record, now int64) {
	at := kc.store.locateRecord(slot, r)
	_, undone := kc.undos(now).of[parseKept(r.Key).change]
	at.slot.mu.Lock()
	missing := at.slot.find(&at) == nil
	at.slot.mu.Unlock()
	if missing && !undone {
		kc.store.Install(slot, []Record{*r}, now, 0)
	}
}

func (kc *KeptCounts) undos(now int64) undos {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	round := kc.store.view().LastUndo() + now/keptInterval
	if round != kc.latest.round && kc.history != nil {
		kc.latest = undos{round: round, log: kc.history().Log, of: map[uint64]history.Change{}}
		for change := range kc.latest.log.Before(math.MaxUint64) {
			kc.latest.of[change.Undoes()] = change
		}
	}
	return kc.latest
}

// follow must precede each use of the buckets in a slot that the node owns. The slot must not be locked.
func (kc *KeptCounts) follow(slot uint16, now int64) {
	if kc.holding.has(slot % Slots) {
		kc.search(&kc.store.slots[slot%Slots], kc.undos(now), now)
	}
}

// search keeps the slot locked, so that no request comes between an undo and its count.
func (kc *KeptCounts) search(sl *slot, u undos, now int64) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.replica || kc.rounds[sl.number] == u.round {
		return
	}
	kc.rounds[sl.number] = u.round
	kc.holding.remove(sl.number)
	due := map[string]keptCount{}
	for _, key := range keptKeys(sl) {
		at, k := kc.store.locatePolicy(sl.number, key), parseKept(key)
		e := sl.find(&at)
		change, known := u.log.Get(k.change)
		if !known { // this node may lag behind the one that has sent the count
			change.Time = e.charged(now)
		}
		undo, undone := u.of[k.change]
		switch {
		case undone && undo.Time-change.Time <= policy.UndoCorrectsFor:
			name := string(keptKind.trim(key)[1:])
			if due[name].parts == nil {
				due[name] = keptCount{k, map[byte]*account.Count{}}
			}
			due[name].parts[k.part] = new(kc.store.Accounts.countOf(sl, e, now))
		case now-change.Time < keptFor:
			kc.holding.add(sl.number)
			continue
		}
		kc.store.Accounts.remove(&at)
	}
	byUndo := func(a, b keptCount) int { return cmp.Compare(u.of[a.change].ID, u.of[b.change].ID) }
	for _, kept := range slices.SortedFunc(maps.Values(due), byUndo) {
		change, _ := u.log.Get(kept.change)
		kc.putBack(sl, &kept, change.Time, now)
	}
}

func keptKeys(sl *slot) (keys [][]byte) {
	for it := range sl.tree.Scan {
		if e := sl.at(it.number()); e.kind() == keptKind {
			keys = append(keys, bytes.Clone(e.key()))
		}
	}
	return keys
}

// putBack gives a kept count, whose change was made at the time changed, to its former bucket.
func (kc *KeptCounts) putBack(sl *slot, k *keptCount, changed, now int64) {
	for part, c := range k.parts {
		if c.Role = account.OfPolicy; part == keptClosed {
			c.Role = account.Closed
		}
	}
	edit := func(key []byte, change func(*loaded)) {
		kc.store.Accounts.edit(new(kc.store.locatePolicy(sl.number, key)), now, change)
	}
	if bytes.Equal(k.former(), k.charged) {
		edit(k.charged, func(a *loaded) { k.replaceWindows(a.Account, changed) })
		return
	}
	edit(k.charged, func(a *loaded) { k.takeUnits(a.Account) })
	edit(k.former(), func(a *loaded) { k.addUnits(a.Account) })
}

// previous returns the previous window of the kept count, or nil.
func (k *keptCount) previous(now int64) *account.Count {
	if current := k.parts[keptCurrent]; current != nil {
		return cmp.Or(current.AsClosed(now), k.parts[keptClosed])
	}
	return k.parts[keptClosed]
}

// replaceWindows gives a bucket its former windows. As in a restore, the higher of the two counts stays.
func (k *keptCount) replaceWindows(a *account.Account, changed int64) {
	kept, previous := k.parts[keptCurrent], k.previous(a.Now)
	if kept == nil || !limit.SameWindows(kept.Spec, a.Schedule.Spec) { // a later change has given it yet other windows
		return
	}
	more := &account.Count{Role: account.OfPolicy, Spec: kept.Spec, Strict: kept.Strict}
	if old := a.Current; old != nil {
		units := limit.Used(old.Spec, &old.Bucket, a.Now) - limit.Used(kept.Spec, &kept.Bucket, a.Now)
		if previous.End() > changed { // the other windows may have gone on
			units -= previous.Bucket.B
		}
		limit.Count(more.Spec, &more.Bucket, a.Now, max(units, 0))
		if old.Spec.Algorithm != limit.Concurrency { // so that requests in flight can be settled
			kept.Bucket.Reservations = account.CloneBucket(old.Spec, old.Bucket, a.Now).Reservations
		}
	}
	for _, closed := range []**account.Count{&a.Closed, &a.Earlier} {
		if (*closed).End() > changed { // only the change has ended it, or the kept count has it too
			*closed = nil
		}
	}
	a.Current, a.Restarted = kept, true
	a.Close(&a.Tally, previous)
	a.Add(more)
}

// takeUnits takes the units of the kept count from the bucket that was charged.
func (k *keptCount) takeUnits(a *account.Account) {
	take := func(from **account.Count, units int64) {
		next := **from
		next.Bucket = account.CloneBucket(next.Spec, next.Bucket, a.Now)
		next.Deduct(units, a.Now)
		*from, a.Restarted = &next, true
	}
	if kept := k.parts[keptCurrent]; kept != nil && a.Current != nil {
		take(&a.Current, limit.Used(kept.Spec, &kept.Bucket, a.Now))
	}
	switch previous := k.previous(a.Now); {
	case previous == nil:
	case a.Closed.End() == previous.End():
		take(&a.Closed, previous.Bucket.B)
	case a.Current != nil:
		take(&a.Current, previous.Bucket.B)
	}
}

// addUnits repeats in the former bucket what has happened to the one that was charged.
func (k *keptCount) addUnits(a *account.Account) {
	if reset := k.parts[keptReset]; reset != nil {
		a.Reset(&policy.Ask{Spec: reset.Spec})
		if ended := reset.AsClosed(a.Now); ended != nil && ended.End() == a.Closed.End() {
			a.Closed = nil
		}
	}
	for _, part := range []byte{keptClosed, keptCurrent} {
		if c := k.parts[part]; c != nil {
			c.Bucket.Reservations = nil
			a.Add(c)
		}
	}
}
