// Package denylog remembers for a day when a node has denied each caller, in bounded memory.
//
// It stores hashes in place of names, so a long name takes no more memory, and a key is not kept in clear.
// Clients with a record and strangers have separate tables, so a stranger only displaces another one.
//
// A change needs a row in TestRuns. Its messages between nodes must stay readable for other versions.
package denylog

import (
	"container/list"
	"sync"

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
