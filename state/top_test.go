package state

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
)

func TestTopOnAnIdleServer(t *testing.T) {
	s := newStore(t)
	for key, times := range map[string]int{"a": 5, "b": 2, "c": 1, "d": 1} {
		for range times {
			mustDecide(t, s, key, perMinute, take(50), start)
		}
	}
	// Top counts neither peeks nor requests of cost 0.
	mustDecide(t, s, "e", perMinute, limit.Request{}, start)
	mustDecide(t, s, "e", perMinute, limit.Request{Cost: 1, Peek: true}, start)
	for _, tt := range []struct {
		kind TopKind
		n    int
		want []TopKey
	}{
		{TopAsked, 10, []TopKey{{"a", 5}, {"b", 2}, {"c", 1}, {"d", 1}}},
		{TopAsked, 2, []TopKey{{"a", 5}, {"b", 2}}},
		{TopDenied, 10, []TopKey{{"a", 3}}},
		{TopAsked, 0, nil},
		{TopAsked, -1, nil},
		{topKinds, 10, nil},
	} {
		if diff := gocmp.Diff(tt.want, s.Top(tt.kind, tt.n, start)); diff != "" {
			t.Errorf("Top(%d, %d) (-want +got):\n%s", tt.kind, tt.n, diff)
		}
	}
}
