// Package denylog remembers for a day when a node has denied each caller, in bounded memory.
//
// It stores hashes in place of names, so a long name takes no more memory, and a key is not kept in clear.
// Clients with a record and strangers have separate tables, so a stranger only displaces another one.
//
// A change needs a row in TestRuns. Its messages between nodes must stay readable for other versions.
// This package is not part of the API, and may change in any release.
package denylog

import (
	"cmp"
	"container/list"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	shards       = 16
	maxKnown     = 32768 // clients with a record
	maxStrangers = 8192
)

// ID stands for a client, a key of RL.ALLOW or a value in Envoy's descriptors. It is the same on all nodes.
type ID uint64

// IDOf returns the ID of a name.
func IDOf(name []byte) ID { return ID(xxhash.Sum64(name)) }

// Caller is who was denied.
type Caller struct {
	ID    ID
	Known bool // it has a record
}

// Log holds the runs of the callers that were denied last. The zero value is ready, and safe for concurrent use.
type Log struct{ known, strangers [shards]table }

type table struct {
	mu    sync.Mutex
	byID  map[ID]*list.Element
	order list.List // of *entry; the front was denied last
}

type entry struct {
	Caller

	runs []Run
}

func entryOf(element *list.Element) *entry {
	e, _ := element.Value.(*entry)
	return e
}

// Add counts a denial.
func (l *Log) Add(caller Caller, cause Cause, now int64) {
	l.add(caller, &Run{Cause: cause, First: now, Last: now, Count: 1})
}

func (l *Log) add(caller Caller, r *Run) {
	t, room := &l.strangers[caller.ID%shards], maxStrangers/shards
	if caller.Known {
		t, room = &l.known[caller.ID%shards], maxKnown/shards
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.use(caller, room); !extend(e.runs, r) {
		e.runs = append(makeRoom(e.runs, r.Last), *r)
	}
}

// use returns the entry of a caller. In a full table, a new caller gets the memory of the one whose last
// denial is oldest, so that a flood allocates nothing.
func (t *table) use(caller Caller, room int) *entry {
	element := t.byID[caller.ID]
	switch {
	case element != nil:
	case len(t.byID) < room:
		if t.byID == nil {
			t.byID = map[ID]*list.Element{}
		}
		element = t.order.PushFront(&entry{Caller: caller})
		t.byID[caller.ID] = element
	default:
		element = t.order.Back()
		e := entryOf(element)
		delete(t.byID, e.ID)
		*e = entry{caller, e.runs[:0]}
		t.byID[caller.ID] = element
	}
	t.order.MoveToFront(element)
	return entryOf(element)
}

// Find returns the runs of the given callers that ended less than a day ago, for Merge.
func (l *Log) Find(ids []ID, now int64) (runs []Run) {
	for _, id := range ids {
		runs = l.known[id%shards].appendRuns(runs, id, now)
		runs = l.strangers[id%shards].appendRuns(runs, id, now)
	}
	return runs
}

func (t *table) appendRuns(runs []Run, id ID, now int64) []Run {
	t.mu.Lock()
	defer t.mu.Unlock()
	element := t.byID[id]
	if element == nil {
		return runs
	}
	for _, r := range entryOf(element).runs {
		if !r.expired(now) {
			runs = append(runs, r)
		}
	}
	return runs
}

// KeptFor is the nanoseconds for which a run is kept after its last denial.
const KeptFor = int64(24 * time.Hour)

const (
	pause   = int64(5 * time.Minute) // without a denial, which ends a run
	maxRuns = 8                      // of one caller
)

// Cause says what denied a request.
type Cause struct {
	Policy   string // envoy:DOMAIN for the rules of a domain; empty for a key of RL.ALLOW
	Fallback bool   // an owner did not answer
}

// Run counts a caller's denials with one cause. Its times are Unix nanoseconds.
type Run struct {
	Cause

	First, Last int64
	Count       int64
}

func (r *Run) expired(now int64) bool { return now-r.Last > KeptFor }

// distance returns the time between two runs, which is negative if they overlap.
func (r *Run) distance(other *Run) int64 { return max(r.First-other.Last, other.First-r.Last) }

func (r *Run) join(other *Run) {
	r.First = min(r.First, other.First)
	r.Last = max(r.Last, other.Last)
	r.Count += other.Count
}

// extend adds r to a run that it continues, and reports whether there is one.
func extend(runs []Run, r *Run) bool {
	for i := len(runs) - 1; i >= 0; i-- {
		if runs[i].Cause == r.Cause && runs[i].distance(r) <= pause {
			runs[i].join(r)
			return true
		}
	}
	return false
}

// makeRoom returns fewer than maxRuns runs. If none has expired, it joins the two closest ones with the same
// cause, so that no count is lost. Only if all causes differ does it drop the run that ended first.
func makeRoom(runs []Run, now int64) []Run {
	runs = slices.DeleteFunc(runs, func(r Run) bool { return r.expired(now) })
	if len(runs) < maxRuns {
		return runs
	}
	slices.SortFunc(runs, func(a, b Run) int { return cmp.Compare(a.Last, b.Last) })
	var into *Run
	dropped := 0
	for i := range runs {
		for j := range i {
			closer := into == nil || runs[i].distance(&runs[j]) < into.distance(&runs[dropped])
			if runs[i].Cause == runs[j].Cause && closer {
				into, dropped = &runs[i], j
			}
		}
	}
	if into != nil {
		into.join(&runs[dropped])
	}
	return slices.Delete(runs, dropped, dropped+1)
}

// Merge joins the runs of several nodes, and puts the one with the latest denial first.
func Merge(runs []Run) (merged []Run) {
	for _, r := range slices.SortedFunc(slices.Values(runs), func(a, b Run) int { return cmp.Compare(a.First, b.First) }) {
		if !extend(merged, &r) {
			merged = append(merged, r)
		}
	}
	slices.SortFunc(merged, func(a, b Run) int {
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(a.Policy, b.Policy))
	})
	return merged
}
