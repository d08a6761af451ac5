package embedded_test

import (
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/request/attrcost"
	"github.com/rlserver/rlserver/internal/request/reservation"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

var oneAtOnce = rlserver.Limit{Units: 1, Window: time.Hour, Algorithm: limit.Concurrency}

func TestReserve(t *testing.T) {
	s, ctx := startServer(t, rlserver.Options{}), t.Context()
	for key, c := range map[string]struct {
		limit             rlserver.Limit
		estimate, cost    int64
		options           []rlserver.Option
		reserved, settled int64 // units left in the bucket after Reserve, and after Settle
		err               error
	}{
		"less":         {limit: tenPerYear, estimate: 4, cost: 1, reserved: 6, settled: 9},
		"debt":         {limit: tenPerYear, estimate: 4, cost: 20, reserved: 6},
		"denied":       {limit: tenPerYear, estimate: 11, cost: 1, reserved: 10, settled: 10},
		"peek":         {limit: tenPerYear, estimate: 4, cost: 1, options: []rlserver.Option{rlserver.Peek()}, reserved: 10, settled: 10},
		"at most":      {limit: tenPerYear, estimate: 40, cost: 1, options: []rlserver.Option{rlserver.AtMost()}, settled: 9},
		"concurrency":  {limit: oneAtOnce, estimate: 1, cost: 1, settled: 1},
		"invalid cost": {limit: oneAtOnce, estimate: 1, cost: -1, settled: 1, err: rlserver.ErrInvalid},
	} {
		r, err := s.Reserve(ctx, key, c.limit, c.estimate, c.options...)
		noError(t, err)
		reserved := remaining(t, s, key, c.limit)
		_, err = r.Settle(ctx, c.cost)
		if settled := remaining(t, s, key, c.limit); reserved != c.reserved || settled != c.settled || !errors.Is(err, c.err) {
			t.Errorf("%s: got %d, %d, %v; want %+v", key, reserved, settled, err, c)
		}
	}

	_, leaky := s.Reserve(ctx, "k", rlserver.Limit{Units: 1, Window: year, Algorithm: limit.LeakyBucket}, 1)
	_, noPolicy := s.Reserve(ctx, "k", tenPerYear, 1, rlserver.AttrCost("tokens", 1))
	_, negative := s.ReserveCheck(ctx, rlserver.Request{Client: "k"}, 1, rlserver.AttrCost("tokens", -1))
	_, maxHold := rlserver.Start(ctx, rlserver.Options{MaxHold: -1})
	for i, err := range []error{leaky, noPolicy, negative, maxHold} {
		if !errors.Is(err, rlserver.ErrInvalid) {
			t.Errorf("mistake %d: got %v", i, err)
		}
	}
}

// The record selects the policies of a reservation, which ends in its bucket even after the key is revoked.
func TestReserveWithAPIKey(t *testing.T) {
	s, ctx := startServer(t, rlserver.Options{}), t.Context()
	noError(t, s.ApplyPolicies(ctx, strings.NewReader("policies: [{name: p, tier: llm, limit: 100, window: 365d, cost: tokens}]")))
	change := keyed(t, "acme", "llm", "secret")
	_, err := s.SetRecord(ctx, change)
	noError(t, err)
	request := rlserver.Request{Client: "visitor", APIKey: "secret"}
	first, err := s.ReserveCheck(ctx, request, 1, rlserver.AttrCost("tokens", 40))
	noError(t, err)
	rest, err := s.ReserveCheck(ctx, request, 1, rlserver.AttrCost("tokens", 500), rlserver.AtMost())
	noError(t, err)
	_, err = s.SetRecord(ctx, policy.RecordChange{Name: "acme", DelKeys: change.AddKeys})
	noError(t, err)
	noError(t, rest.Release(ctx))
	if d, err := first.Settle(ctx, 1, rlserver.AttrCost("tokens", 15)); err != nil || rest.Granted != 60 || d.Remaining != 25 {
		t.Errorf("got %+v, %v after %+v", d, err, rest.Decision)
	}
}

func TestDroppedReservationIsReleased(t *testing.T) {
	s := startServer(t, rlserver.Options{})
	_, err := s.Reserve(t.Context(), "k", oneAtOnce, 1)
	noError(t, err)
	servertest.Eventually(t, "the unit is free", func() bool {
		runtime.GC()
		return remaining(t, s, "k", oneAtOnce) == 1
	})
}

func TestRenewalsRunUntilClose(t *testing.T) {
	leaks.Check(t)
	s, ctx := startServer(t, rlserver.Options{}), t.Context()
	short := rlserver.Limit{Units: 1, Window: 150 * time.Millisecond, Algorithm: limit.Concurrency}
	r, err := s.Reserve(ctx, "k", short, 1)
	noError(t, err)
	start := time.Now()
	servertest.Eventually(t, "the unit is in use after its first lease", func() bool {
		return time.Since(start) > 2*short.Window && remaining(t, s, "k", short) == 0
	})
	noError(t, s.Close())
	_, err = s.ReserveCheck(ctx, rlserver.Request{Client: "k"}, 1)
	if released := r.Release(ctx); !errors.Is(err, rlserver.ErrClosed) || !errors.Is(released, rlserver.ErrClosed) {
		t.Errorf("after Close: %v and %v", err, released)
	}
}

func TestSetCalendarPolicy(t *testing.T) {
	s := startServer(t, rlserver.Options{})
	want := policy.Policy{Name: "p", Algorithm: limit.FixedWindow, Limit: 100, Months: 3, Anchor: "2026-01-31", Zone: "Asia/Tokyo", Cost: "tokens"}
	_, err := s.SetPolicy(t.Context(), want)
	noError(t, err)
	d, err := s.Check(t.Context(), rlserver.Request{Client: "a", Attrs: map[string]string{"tokens": "1"}}, rlserver.AttrCost("tokens", 30))
	noError(t, err)
	if got := s.Policies()[0]; d.Remaining != 70 || got.Months != want.Months || got.Anchor != want.Anchor || got.Zone != want.Zone {
		t.Errorf("got %+v with %d remaining", got, d.Remaining)
	}
}

// The client must not link package limit, so the packages that it shares repeat three constants.
func TestSharedConstants(t *testing.T) {
	got := [...]int64{attrcost.MaxUnits, int64(reservation.IDLease), int64(reservation.EndRetryTime)}
	if want := [...]int64{limit.MaxUnits, limit.InFlightTTL, limit.EndedTTL / 2}; got != want {
		t.Errorf("got %d, want %d", got, want)
	}
}

func remaining(t *testing.T, s *rlserver.Server, key string, l rlserver.Limit) int64 {
	t.Helper()
	d, err := s.Allow(t.Context(), key, l, rlserver.Cost(0))
	noError(t, err)
	return d.Remaining
}
