package state

import (
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

const shareNow = 1_000_000_000_000

func newFairStore(t *testing.T) *Store {
	t.Helper()
	s, err := New(Config{Hash: testHash, Rand: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func shareOf(bucket, client string) []Ask {
	spec := limit.Spec{Limit: 1000, Window: 1e9, Burst: 1000}
	return []Ask{{Slot: Slot([]byte(bucket)), Key: []byte(bucket), Spec: spec, Contender: []byte(bucket + "/" + client)}}
}

func decideShare(t *testing.T, s *Store, asks []Ask, req limit.Request) limit.Decision {
	t.Helper()
	out := make([]limit.Decision, len(asks))
	if _, err := s.DecideAll(asks, req, shareNow, out); err != nil {
		t.Fatal(err)
	}
	return out[0]
}

// Each story must leave the client with 250 units. Another has 100, so its margin of 250 leaves it 400 more.
func TestShareFollowsTheBucket(t *testing.T) {
	asks := shareOf("b", "ada")
	for name, story := range map[string][]limit.Request{
		"a charge":           {{Cost: 250}},
		"a peek":             {{Cost: 250}, {Cost: 100, Peek: true}},
		"a denial":           {{Cost: 250}, {Cost: 501}},
		"a retry":            {{Cost: 250, ID: 1}, {Cost: 250, ID: 1}, {Cost: 250, ID: 1, End: true}, {Cost: 250, ID: 1}},
		"a higher cost":      {{ID: 1}, {Cost: 100, ID: 1}, {Cost: 250, ID: 1, End: true}},
		"a lower cost":       {{Cost: 900, ID: 1}, {Cost: 250, ID: 1, End: true}},
		"only an end":        {{Cost: 250, ID: 1, End: true}},
		"a denial of an ID":  {{Cost: 250}, {Cost: 501, ID: 1}},
		"at most, and an ID": {{Cost: 250}, {Cost: 900, ID: 1, AtMost: true}, {ID: 1, End: true}},
	} {
		s := newFairStore(t)
		decideShare(t, s, shareOf("b", "eve"), limit.Request{Cost: 100})
		for _, req := range story {
			decideShare(t, s, asks, req)
		}
		if d := decideShare(t, s, asks, limit.Request{Cost: 1000}); d.Remaining != 400 {
			t.Errorf("%s: got %+v, want 400 units", name, d)
		}
		if d := decideShare(t, s, asks, limit.Request{}); d.Allowed == 0 || d.Remaining != 650 {
			t.Errorf("%s: a cost of 0 got %+v, want the bucket's 650 units", name, d)
		}
		if d := decideShare(t, s, shareOf("b", "bob"), limit.Request{Cost: 650}); d.Allowed == 0 {
			t.Errorf("%s: another client got %+v, want the rest", name, d)
		}
	}
}

func TestShareIsGivenBack(t *testing.T) {
	s, asks, id := newFairStore(t), shareOf("b", "ada"), TakeID{By: 1}
	decideShare(t, s, shareOf("b", "eve"), limit.Request{Cost: 100})
	charged, err := s.TakeEarly(id, asks, limit.Request{Cost: 50}, shareNow, make([]limit.Decision, 1))
	if !charged || err != nil || !s.GiveBack(id, asks[0].Slot, asks[0].Key, shareNow) {
		t.Fatal(charged, err)
	}
	if d := decideShare(t, s, asks, limit.Request{Cost: 900}); d.Allowed == 0 {
		t.Errorf("the charge has left a trace: %+v", d)
	}
}

// Three times as many shares as the table holds neither free a noisy client nor burden a new one.
func TestManySharesKeepTheNoisy(t *testing.T) {
	s, noisy := newFairStore(t), shareOf("b", "noisy")
	decideShare(t, s, noisy, limit.Request{Cost: 250})
	for i := range 3 * contenderSets * contenderWays {
		asks := shareOf(fmt.Sprint("org", i/100), fmt.Sprint(i))
		if d := decideShare(t, s, asks, limit.Request{Cost: 1}); d.Remaining != int64(1000-i%100-1-15) {
			t.Fatalf("client %d got %+v", i, d)
		}
	}
	if d := decideShare(t, s, noisy, limit.Request{Cost: 501}); d.Allowed != 0 {
		t.Errorf("the noisy client was forgotten: %+v", d)
	}
}
