package embedded_test

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

func TestAllUsageWithOverage(t *testing.T) {
	s, ctx := startServer(t, rlserver.Options{}), t.Context()
	start := time.Now().UTC().AddDate(0, -6, 0).Format("2006-01") + "-01" // so that the window does not end now
	_, err := s.SetPolicy(ctx, policy.Policy{
		Name: "chat", Endpoint: "/chat", Limit: 10, Overage: 5, Algorithm: limit.FixedWindow, Months: 12, Anchor: start,
	})
	noError(t, err)
	if d, err := s.Check(ctx, rlserver.Request{Client: "acme", Endpoint: "/chat"}, rlserver.Cost(12)); !d.Allowed || d.Remaining != 3 {
		t.Errorf("got %+v, %v", d, err)
	}
	all, err := s.AllUsage(ctx, rlserver.Request{Client: "acme"})
	if err != nil || len(all) != 1 {
		t.Fatalf("got %+v, %v", all, err)
	}
	if u := all[0]; u.Limit != 10 || u.Over != 2 || u.Start.UTC().Format(time.DateOnly) != start || !u.End.After(time.Now()) {
		t.Errorf("got %+v", u)
	}
}
