package state

import (
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/internal/base/topk"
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
		kind topk.Kind
		n    int
		want []topk.Key
	}{
		{topk.Asked, 10, []topk.Key{{Key: "a", Count: 5}, {Key: "b", Count: 2}, {Key: "c", Count: 1}, {Key: "d", Count: 1}}},
		{topk.Asked, 2, []topk.Key{{Key: "a", Count: 5}, {Key: "b", Count: 2}}},
		{topk.Denied, 10, []topk.Key{{Key: "a", Count: 3}}},
		{topk.Asked, 0, nil},
		{topk.Asked, -1, nil},
		{topk.Denied + 1, 10, nil},
	} {
		if diff := gocmp.Diff(tt.want, s.Top.List(tt.kind, tt.n, start)); diff != "" {
			t.Errorf("Top(%d, %d) (-want +got):\n%s", tt.kind, tt.n, diff)
		}
	}
}
