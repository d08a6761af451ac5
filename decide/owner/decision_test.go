package owner

import (
	"bytes"
	"encoding/hex"
	"reflect"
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
	q.Buckets[1].Spec = limit.Spec{Algorithm: limit.FixedWindow, Limit: 9, Window: policy.QuotaWindow, Burst: 9}
	q.Buckets[1].Policy = &policy.Ref{Name: []byte("pro"), Version: 3, Limit: 7}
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

func TestChargeNamesItsPolicy(t *testing.T) {
	daily := limit.Spec{Algorithm: limit.FixedWindow, Limit: 9, Window: policy.QuotaWindow, Burst: 9}
	sent := Message{Policies: true, Request: limit.Request{Cost: 1}, Buckets: []policy.Ask{
		{Key: []byte("a"), Spec: daily},
		{Key: []byte("b"), Spec: daily},
	}}
	unnamed := sent.Append(nil)
	sent.Buckets[1].Policy = &policy.Ref{Name: []byte("pro"), Version: 3, Limit: 7}
	named := sent.Append(nil)
	if added := hex.EncodeToString(bytes.TrimPrefix(named, unnamed)); added != "010370726f0307" {
		t.Errorf("the name adds %s", added)
	}
	var got Message
	if err := got.Read(named); err != nil || !reflect.DeepEqual(got.Buckets, sent.Buckets) {
		t.Errorf("got %+v, %v", got.Buckets, err)
	}
	if err := got.Read(unnamed); err != nil || got.Buckets[1].Policy != nil {
		t.Errorf("the next message has %+v, %v", got.Buckets[1].Policy, err)
	}
	for _, end := range []string{"\x02\x03pro\x03\x07", "\x01\x00\x03\x07", "\x01\x03pro\x03"} {
		if got.Read(append(unnamed, end...)) == nil {
			t.Errorf("%q is accepted", end)
		}
	}
}
