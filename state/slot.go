package state

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"
)

const (
	// degree is the B-tree's degree. With up to three million keys, a slot's keys fit in one tree node.
	degree = 128

	// A position in a slot is the top 28 bits of a key's hash. Slot and position together form a
	// scan cursor below 2^53, which clients with floating-point numbers can represent exactly.
	posBits  = 28
	posShift = 64 - posBits

	// walkBatch is how many entries a scan examines before it unlocks the slot. It keeps lock times
	// at microseconds, even in a very large slot.
	walkBatch = 128

	maxPeak = 1<<16 - 1 // caps slot.peak, far above the size at which trees are rebuilt
)

// slot holds the buckets of one hash slot, guarded by mu. The slab stores their entries, and a B-tree
// indexes them. Unlike a map, a tree can be scanned in batches while it changes.
//
// The struct fills four CPU cache lines. A decision on an existing bucket needs only the first two.
type slot struct {
	mu          sync.Mutex
	holder      *Held // the transaction that has reserved the slot, or nil
	cache       lookupCache
	dirtyChunks [collectorCount]chunkSet // per collector, the chunks to search for dirty entries
	dirty       Collector                // collectors with unread changes in this slot
	resync      Collector                // collectors that must reread the whole slot; no changes are tracked for them
	replica     bool                     // the slot is a replica; another node owns it
	readers     uint8                    // calls of Changed that rely on entries staying in place
	number      uint16
	peak        uint16 // most entries since the tree was last rebuilt, up to maxPeak
	sweepBounds
	slab

	keys     int32     // number of entries, including policy buckets
	policies int32     // number of entries, less one for each RL.ALLOW key
	lossAt   int64     // time of the last possible data loss in Unix nanoseconds, or 0
	takes    *takeList // may be nil
	tree     btree.Map[item, struct{}]
	deleted  deletions
	gaps     *slotGaps // nil unless a takeover may have left counts on other nodes
}

// item is an element of a slot's tree: an entry's position, followed by its number in the slab. The
// tree is ordered by hash, because comparing the keys themselves would miss the CPU cache. An item can
// be used in place of its entry's hash.
type item uint64

const numberMask = 1<<posShift - 1

func newItem(h, number uint64) item { return item(h&^numberMask | number) }

func (it item) pos() uint64    { return uint64(it) >> posShift }
func (it item) number() uint64 { return uint64(it) & numberMask }

func newTree() btree.Map[item, struct{}] { return *btree.NewMap[item, struct{}](degree) }

// find returns the entry of an address in this slot, or nil.
func (sl *slot) find(at *address) *entry {
	tag := tagOf(at.hash)
	for _, cell := range sl.cache.cells(at.hash) {
		if cell.tag() == tag {
			if e := sl.at(cell.number()); e.matches(at) {
				return e
			}
		}
	}
	return sl.search(at)
}

// search looks an address up in the tree, and adds its entry to the lookup cache.
func (sl *slot) search(at *address) (found *entry) {
	first := newItem(at.hash, 0)
	sl.tree.Ascend(first, func(it item, _ struct{}) bool {
		if it.pos() != first.pos() {
			return false
		}
		if e := sl.at(it.number()); e.matches(at) {
			found = e
			sl.cache.put(it)
		} else {
			at.crowded = true
		}
		return found == nil
	})
	return found
}

// insert returns a new entry for an address that the slot does not contain. Only its key is set.
func (sl *slot) insert(at *address) *entry {
	e := sl.allocate(at.key)
	it := newItem(at.hash, sl.numberOf(e))
	sl.tree.Set(it, struct{}{})
	sl.cache.put(it)
	sl.keys++
	sl.peak = max(sl.peak, uint16(min(sl.keys, maxPeak)))
	sl.fitCache()
	return e
}

// remove deletes e, which has hash h and must be in the slot.
func (sl *slot) remove(h uint64, e *entry) {
	it := newItem(h, sl.numberOf(e))
	sl.tree.Delete(it)
	sl.cache.drop(it)
	sl.keys--
	sl.release(e)
	sl.fitCache()
	sl.shrinkTree()
}

// shrinkTree rebuilds a small tree that has lost three quarters of its keys. Tree nodes never shrink,
// so after a flood each of the 16,384 slots would otherwise keep 2 KB.
func (sl *slot) shrinkTree() {
	const small = 32 // rebuilding a tree with this many keys takes about a microsecond
	if sl.keys > small || sl.peak <= 8 || sl.keys*4 > int32(sl.peak) {
		return
	}
	tree := newTree()
	for it := range sl.tree.Scan {
		tree.Load(it, struct{}{})
	}
	sl.tree, sl.peak = tree, uint16(sl.keys)
}

// items appends about n items to buf in hash order, starting at position pos. It never stops within a
// position. It also returns the position at which to continue, and whether items remain. It preloads
// the entries, which is several times faster than loading them one by one.
func (sl *slot) items(pos uint64, n int, buf []item) (found []item, next uint64, more bool) {
	var f preloader
	sl.tree.Ascend(item(pos<<posShift), func(it item, _ struct{}) bool {
		if len(buf) >= n && it.pos() != pos {
			next, more = it.pos(), true
			return false
		}
		pos = it.pos()
		preload(&f, sl.at(it.number()))
		f.startIfFull()
		buf = append(buf, it)
		return true
	})
	f.start()
	preloadExtras(&f, sl.hadExtras, len(buf), func(i int) **extra { return sl.extraOf(sl.at(buf[i].number())) })
	return buf, next, more
}

// walk visits about n entries in hash order, starting at position pos. It never stops within a
// position. It returns the position at which to continue, and whether entries remain. visit may add
// entries, and may delete only the one that it receives.
func (sl *slot) walk(pos uint64, n int, visit func(h uint64, e *entry)) (next uint64, more bool) {
	var buf [walkBatch]item
	items, next, more := sl.items(pos, n, buf[:0])
	for _, it := range items {
		visit(uint64(it), sl.at(it.number()))
	}
	return next, more
}

// walkAll is walk for all entries. It locks the slot for one batch at a time, so that even a slot with a million
// keys keeps serving requests, and calls pause after each.
func (sl *slot) walkAll(pause func(), visit func(h uint64, e *entry)) {
	for pos, more := uint64(0), true; more; pause() {
		sl.mu.Lock()
		if more = sl.keys > 0; more {
			pos, more = sl.walk(pos, walkBatch, visit)
		}
		sl.mu.Unlock()
	}
}

// slotSet is a set of slots that is safe for concurrent use.
type slotSet [Slots / 64]atomic.Uint64

func (l *slotSet) add(slot uint16)      { l[slot/64].Or(1 << (slot % 64)) }
func (l *slotSet) has(slot uint16) bool { return l[slot/64].Load()&(1<<(slot%64)) != 0 }
func (l *slotSet) remove(slot uint16)   { l[slot/64].And(^(1 << (slot % 64))) }

func (l *slotSet) isEmpty() bool {
	_, found := l.after(0)
	return !found
}

func (l *slotSet) each(visit func(slot uint16)) {
	for i := range l {
		for word := l[i].Load(); word != 0; word &= word - 1 {
			visit(uint16(i*64 + bits.TrailingZeros64(word)))
		}
	}
}

// after returns the next slot of the set, which continues at its beginning, or false if it is empty.
func (l *slotSet) after(slot uint32) (next uint32, ok bool) {
	for next = slot + 1; next <= slot+Slots; next += 64 - next%64 {
		if word := l[next%Slots/64].Load() >> (next % 64); word != 0 {
			return (next + uint32(bits.TrailingZeros64(word))) % Slots, true
		}
	}
	return 0, false
}

// compact moves entries out of chunks with many holes, so that those chunks are released.
// It does a limited amount of work, and reports whether more is left. sl must be locked, and the
// caller must not use the slot's entries afterwards, because they may have moved.
func (s *Store) compact(sl *slot) (more bool) {
	var buf [chunkBytes / entryBytes]*entry
	for work := 0; sl.readers == 0 && sl.wasteful(); work++ {
		if work >= walkBatch {
			return true
		}
		for _, e := range sl.nextToEmpty(buf[:0]) {
			s.move(sl, e)
			work++
		}
	}
	return false
}

// move replaces old with a copy in another chunk. The caller must move all entries of old's chunk.
func (s *Store) move(sl *slot, old *entry) {
	at := s.locateEntry(sl, old)
	sl.chunks[old.chunk].vacant = 0
	e := sl.insert(&at)
	e.counts = old.counts
	sl.setExtra(e, sl.extra(old))
	s.Changes.markDirty(sl, e, sl.dirtyFor(old))
	sl.redirectTakes(old, e)
	s.Gaps.setBases(sl, e, s.Gaps.basesOf(sl, old))
	s.Gaps.setBases(sl, old, nil)
	sl.remove(at.hash, old)
	sl.open = e.chunk
}
