package state

import (
	"sync"
	"time"

	"github.com/rlserver/rlserver/limit"
)

// A key of RL.ALLOW has one bucket, which refills at the rate of its last charge. So if callers take turns with two
// limits, neither holds. This file notices that. Only a request whose spec differs from the stored one gets here.

const (
	// limitMemory is how long a key is watched after its spec has differed, and how long a find is reported.
	limitMemory = int64(time.Minute)
	watchedKeys = 256
)

// limitWatch finds keys to which a limit returns after another has replaced it. One change of a limit is no find.
type limitWatch struct {
	mu      sync.Mutex
	watched [watchedKeys]specChange // by the key's hash; a key keeps its place for limitMemory

	key     []byte // of the latest find
	specs   [2]limit.Spec
	foundAt int64
}

// specChange is a request whose spec differed from that of its bucket.
type specChange struct {
	hash          uint64
	stored, asked limit.Spec
	at            int64
	charged       int64 // the bucket's last charge before it
}

// watchLimit notes q if it asks for another limit than its key has. e is the key's entry, or nil.
func (s *Store) watchLimit(e *entry, q *decideArgs) {
	isNewRequest := q.req.Charges() && !q.req.End && !q.req.Overdraw
	if e == nil || q.kind != keyKind || !isNewRequest {
		return
	}
	if stored := s.specs.at(e.bits); *stored != q.spec {
		s.limits.add(q.key, specChange{hash: q.hash, stored: *stored, asked: q.spec, at: q.now, charged: e.charged(q.now)})
	}
}

func (w *limitWatch) add(key []byte, c specChange) {
	if !w.mu.TryLock() { // a sample is enough, and no decision should wait
		return
	}
	defer w.mu.Unlock()
	first := &w.watched[c.hash%watchedKeys]
	if first.at == 0 || c.at-first.at > limitMemory {
		*first = c
		return
	}
	oldReturns := c.asked == first.stored
	// This also holds if the new limit is always denied, and so is never stored.
	newReturns := c.asked == first.asked && c.charged != first.charged
	returns := oldReturns || newReturns
	if c.hash == first.hash && returns {
		w.key, w.specs, w.foundAt = append(w.key[:0], key...), [2]limit.Spec{c.stored, c.asked}, c.at
		*first = c
	}
}

// KeyWithTwoLimits returns a key that was asked with two limits in turn within the last minute, and those limits.
func (s *Store) KeyWithTwoLimits(now int64) (key string, specs [2]limit.Spec, found bool) {
	w := &s.limits
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.foundAt == 0 || now-w.foundAt > limitMemory {
		return "", specs, false
	}
	return string(w.key), w.specs, true
}
