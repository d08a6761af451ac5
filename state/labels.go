package state

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
)

// This file stores a bucket under a key with labels in place of its secrets; see policy.Labeled. What an earlier
// release has stored with the secrets moves there. Only the owner of a slot moves entries, and its copies follow.

type labels struct {
	allowed atomic.Pointer[func() bool] // set by LabelIf
	// marked has, by BucketName, the names whose values some requests mark as secrets.
	marked    atomic.Pointer[map[string][]string]
	unchecked slotSet     // the slots that may have secrets
	dropped   atomic.Bool // the files may have a secret that the store no longer has
	met       atomic.Bool // dropped has been set before
	mu        sync.Mutex  // is held during a move or a change of marked, and is taken before any slot
}

func (l *labels) drop() {
	l.dropped.Store(true)
	l.met.Store(true)
}

// LabelIf makes the store keep secrets as they come unless allowed returns true, which it must not while a node that
// does not know labels may get the buckets.
func (s *Store) LabelIf(allowed func() bool) { s.labels.allowed.Store(&allowed) }

// UsesLabels reports what the function of LabelIf returns, or true without one.
func (s *Store) UsesLabels() bool {
	allowed := s.labels.allowed.Load()
	return allowed == nil || (*allowed)()
}

// HasDroppedSecrets reports whether, since its last such report, the files may have got a secret that only a new
// snapshot removes.
func (s *Store) HasDroppedSecrets() bool { return s.UsesLabels() && s.labels.dropped.Swap(false) }

// locateBucket is locatePolicy for the key of a request. No slot may be locked.
func (s *Store) locateBucket(slot uint16, key []byte, now int64) address {
	return s.locatePolicy(slot, s.storedKey(slot, key, now))
}

// asStored returns r, or a copy with the key under which the store counts it. No slot may be locked.
func (s *Store) asStored(slot uint16, r *Record, now int64) *Record {
	bucket := r.kind().bucketKey(r.Key)
	if stored := s.storedKey(slot, bucket, now); !bytes.Equal(stored, bucket) {
		return r.withBucket(bucket, stored)
	}
	return r
}

// withBucket returns a copy of r that belongs to another bucket.
func (r *Record) withBucket(bucket, other []byte) *Record {
	moved := *r
	moved.Key = slices.Concat(r.Key[:len(r.Key)-len(bucket)], other)
	return &moved
}

// storedKey returns the key under which the store counts the bucket that a request names. Without its marks, the
// request still finds a bucket that has got a label by them. No slot may be locked.
func (s *Store) storedKey(slot uint16, key []byte, now int64) []byte {
	labeled := policy.Labeled(key, slot)
	if !bytes.Equal(labeled, key) {
		return s.label(&s.slots[slot%Slots], policy.Unmarked(key), labeled, now)
	}
	if names := s.markedNames(key); names != nil {
		return s.labeledIfStored(&s.slots[slot%Slots], key, names)
	}
	return key
}

// label moves what sl has of a bucket to the key with its labels, and returns the key that is in use.
func (s *Store) label(sl *slot, plain, labeled []byte, now int64) []byte {
	s.learnMarks(labeled)
	byName := policy.Labeled(plain, sl.number)
	if bytes.Equal(byName, labeled) { // the request has no marks
		labeled = s.labeledIfStored(sl, labeled, s.markedNames(labeled))
	}
	sl.mu.Lock()
	mayMove := !sl.replica
	sl.mu.Unlock()
	if !mayMove || !s.UsesLabels() {
		s.labels.unchecked.add(sl.number)
		if s.holds(sl, labeled) {
			return labeled
		}
		return plain
	}
	for _, from := range [][]byte{plain, byName} {
		if !bytes.Equal(from, labeled) && s.holds(sl, from) {
			s.moveBucket(sl, from, labeled, now)
		}
	}
	return labeled
}

// labeledIfStored returns key with labels for the values of names if sl has that bucket, and otherwise key.
func (s *Store) labeledIfStored(sl *slot, key []byte, names []string) []byte {
	if other := policy.Labeled(policy.Marked(key, names), sl.number); !bytes.Equal(other, key) && s.holds(sl, other) {
		return other
	}
	return key
}

// holds reports whether sl has a bucket, its previous window or its penalty.
func (s *Store) holds(sl *slot, bucket []byte) bool {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	return slices.ContainsFunc([]kind{bucketKind, closedKind, penaltyKind}, func(k kind) bool {
		return sl.find(new(s.locateKind(sl, k, bucket))) != nil
	})
}

// moveBucket gives all entries of the bucket from to the bucket to. If both have counted, their units add up. The new
// entries are there before the old ones go, so that a concurrent request either finds them or waits.
func (s *Store) moveBucket(sl *slot, from, to []byte, now int64) {
	s.labels.mu.Lock()
	defer s.labels.mu.Unlock()
	var b batch
	sl.walkAll(func() {}, func(_ uint64, e *entry) {
		if bytes.Equal(e.kind().bucketKey(e.key()), from) {
			b.add(s, sl, e, now, 0)
		}
	})
	for i := range b.records {
		r := b.records[i].withBucket(from, to)
		at := s.locatePolicy(sl.number, r.Key)
		sl.mu.Lock()
		exists := sl.find(&at) != nil
		if exists && at.kind == bucketKind {
			s.edit(&at, now, func(a *loaded) { a.Add(r.count()) })
		}
		sl.mu.Unlock()
		if !exists {
			s.install(at, r, now, s.collect)
		}
	}
	for _, r := range b.records {
		s.uninstall(s.locatePolicy(sl.number, r.Key), s.collect)
	}
	s.labels.drop()
}

func (s *Store) markedNames(key []byte) []string {
	if marked := s.labels.marked.Load(); marked != nil {
		return (*marked)[string(policy.BucketNameOf(key))]
	}
	return nil
}

// learnMarks adds the names that have got their labels in a stored key by marks to those of its policy.
func (s *Store) learnMarks(key []byte) {
	for _, name := range policy.MarkedNames(key) {
		if slices.Contains(s.markedNames(key), name) {
			continue
		}
		s.labels.mu.Lock()
		marked := map[string][]string{}
		if old := s.labels.marked.Load(); old != nil {
			marked = maps.Clone(*old)
		}
		marked[string(policy.BucketNameOf(key))] = append(slices.Clip(s.markedNames(key)), name)
		s.labels.marked.Store(&marked)
		s.labels.mu.Unlock()
	}
}

// noteSecrets looks at records that Install has got, and that are therefore in this node's files.
func (s *Store) noteSecrets(slot uint16, records []Record) {
	var deleted []byte
	for i := range records {
		r := &records[i]
		if r.All && s.labels.met.Load() { // an outdated copy gets no moves
			s.labels.drop()
		}
		bucket := r.kind().bucketKey(r.Key)
		if bucket == nil {
			continue
		}
		s.labels.unchecked.add(slot)
		s.learnMarks(bucket)
		if r.Gone {
			deleted = bucket
		}
		// A move arrives as a deletion, which the bucket with the label follows.
		if !bytes.Equal(policy.Labeled(bucket, slot), bucket) || s.markedNames(deleted) != nil {
			s.labels.drop()
		}
	}
}

// LabelSecrets moves the buckets with secrets that have arrived from the disk or from another node. A client that is
// the API key of a record counts as a secret. The conditions for a call are those of FollowPlans.
func (s *Store) LabelSecrets(clock func() int64, serves func(slot uint16) bool) {
	var slice yield.Slice
	s.labels.unchecked.each(func(slot uint16) {
		if !serves(slot) || !s.UsesLabels() {
			return
		}
		s.labels.unchecked.remove(slot)
		view := s.view()
		var keys [][]byte
		s.slots[slot].walkAll(slice.Check, func(_ uint64, e *entry) {
			bucket := e.kind().bucketKey(e.key())
			if key := view.MarkRecordKey(bucket); !bytes.Equal(policy.Labeled(key, slot), bucket) {
				keys = append(keys, bytes.Clone(key))
			}
		})
		for _, key := range keys {
			s.storedKey(slot, key, clock())
			slice.Check()
		}
	})
}
