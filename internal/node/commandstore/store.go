// Package commandstore lets package commands use a state.Store.
package commandstore

import (
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Store implements commands.Buckets and commands.PolicyBuckets. It adds the methods whose
// signatures have types of package commands. An engine uses the state.Store itself.
type Store struct{ *state.Store }

// Inspect implements commands.Keyed.
func (s Store) Inspect(key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(s.Store.Inspect(key, now))
}

// InspectPolicy implements commands.PolicyKeyed.
func (s Store) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(s.Store.InspectPolicy(slot, key, now))
}

func bucketInfo(info state.Info, found bool) (commands.BucketInfo, bool) {
	return commands.BucketInfo(info), found
}

// TopAsked implements commands.Buckets.
func (s Store) TopAsked(n int, now int64) []commands.TopKey { return s.top(state.TopAsked, n, now) }

// TopDenied implements commands.Buckets.
func (s Store) TopDenied(n int, now int64) []commands.TopKey { return s.top(state.TopDenied, n, now) }

func (s Store) top(kind state.TopKind, n int, now int64) (keys []commands.TopKey) {
	for _, k := range s.Top(kind, n, now) {
		keys = append(keys, commands.TopKey(k))
	}
	return keys
}

// Take implements commands.PolicyBuckets.
func (s Store) Take(id commands.TakeID, asks []policy.Ask, req limit.Request, now int64, out []limit.Decision) (bool, error) {
	return s.Store.Take(state.TakeID(id), asks, req, now, out)
}

// GiveBack implements commands.PolicyBuckets.
func (s Store) GiveBack(id commands.TakeID, slot uint16, key []byte, now int64) bool {
	return s.Store.GiveBack(state.TakeID(id), slot, key, now)
}

// Hold implements commands.Buckets.
func (s Store) Hold(slots []uint16) commands.Held { return held{s.Store.Hold(slots)} }

// Within implements commands.PolicyBuckets. slots must come from Hold.
func (Store) Within(slots commands.Held) commands.PolicyKeyed { return slots.(held) }

// held is the locked slots of a transaction.
type held struct{ *state.Held }

// Inspect implements commands.Keyed.
func (h held) Inspect(key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(h.Held.Inspect(key, now))
}

// InspectPolicy implements commands.PolicyKeyed.
func (h held) InspectPolicy(slot uint16, key []byte, now int64) (commands.BucketInfo, bool) {
	return bucketInfo(h.Held.InspectPolicy(slot, key, now))
}
