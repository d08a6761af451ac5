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
	sl, labeled := &s.slots[slot%Slots], policy.Labeled(key, slot)
	if policy.HasMarks(key) {
		s.learnMarks(labeled)
		return s.relabel(sl, s.storedKey(slot, policy.Unmarked(key), now), labeled, now)
	}
	mayHaveSecrets := !bytes.Equal(labeled, key) && (s.labels.unchecked.has(slot) || !s.UsesLabels())
	if mayHaveSecrets {
		labeled = s.relabel(sl, key, labeled, now)
	}
	if names := s.markedNames(key); names != nil {
		if other := policy.Labeled(policy.Marked(key, names), slot); s.holds(sl, other) {
			return other
		}
	}
	return labeled
}

// relabel moves a bucket to the key with its labels, if this node may, and returns the key that is in use.
func (s *Store) relabel(sl *slot, plain, labeled []byte, now int64) []byte {
	if bytes.Equal(plain, labeled) {
		return labeled
	}
	sl.mu.Lock()
	mayMove := !sl.replica && s.UsesLabels()
	sl.mu.Unlock()
	switch {
	case mayMove && s.holds(sl, plain):
		s.moveBucket(sl, plain, labeled, now)
	case !mayMove && !s.holds(sl, labeled):
		s.labels.unchecked.add(sl.number)
		return plain
	}
	return labeled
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

// LabelSecrets moves the buckets with secrets that have arrived from the disk or from another node. The conditions
// for a call are those of FollowPlans.
func (s *Store) LabelSecrets(clock func() int64, serves func(slot uint16) bool) {
	var slice yield.Slice
	s.labels.unchecked.each(func(slot uint16) {
		if !serves(slot) || !s.UsesLabels() {
			return
		}
		view := s.view()
		var keys [][]byte
		s.slots[slot].walkAll(slice.Check, func(_ uint64, e *entry) {
			bucket := e.kind().bucketKey(e.key())
			if key := view.MarkKeyAsClient(bucket); !bytes.Equal(policy.Labeled(key, slot), bucket) {
				keys = append(keys, bytes.Clone(key))
			}
		})
		for _, key := range keys {
			s.storedKey(slot, key, clock())
			slice.Check()
		}
		s.labels.unchecked.remove(slot)
	})
}
