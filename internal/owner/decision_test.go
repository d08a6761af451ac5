package owner

import (
	"bytes"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// FuzzWireRequest checks that every request that decodes survives a round trip.
func FuzzWireRequest(f *testing.F) {
	q := Message{
		Policies: true, Request: limit.Request{Cost: 7, Peek: true},
		Buckets: []policy.Ask{
			{Slot: 16383, Key: []byte("k"), Spec: limit.Spec{Limit: 5, Window: 1e9, Burst: 9, Algorithm: limit.LeakyBucket}, Strict: true},
			{Slot: 1, Key: []byte("another"), Spec: limit.Spec{Limit: 1, Window: 1e9, Burst: 1}},
		},
	}
	f.Add(q.Append(nil))
	one := Message{Request: limit.Request{Cost: 1, AtMost: true}, Buckets: q.Buckets[1:]}
	f.Add(one.Append(nil))
	q.ID = state.TakeID{By: 1 << 63, N: 7}
	f.Add(q.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var q, again Message
		if q.Read(b) != nil {
			return
		}
		if err := again.Read(q.Append(nil)); err != nil {
			t.Fatalf("%x decodes, but its new encoding does not: %v", b, err)
		}
		if !bytes.Equal(again.Append(nil), q.Append(nil)) {
			t.Errorf("%x changes", b)
		}
	})
}
