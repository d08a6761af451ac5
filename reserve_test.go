package rlserver

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

var oneAtOnce = Limit{Units: 1, Window: time.Hour, Algorithm: limit.Concurrency}

func TestReserveCheck(t *testing.T) {
	s, ctx := startServer(t, Options{}), t.Context()
	noError(t, s.ApplyPolicies(ctx, strings.NewReader(`
policies:
  - {name: tokens, limit: 10, window: 1d, cost: tokens}
  - {name: streams, scope: streams, endpoint: GET /chat, limit: 100, window: 1m, algo: concurrency}
`)))
	r, err := s.ReserveCheck(ctx, Request{Client: "a", Endpoint: "get /chat"}, 1, AttrCost("tokens", 9))
	noError(t, err)
	chat := target{server: s, request: &Request{Client: "a", Endpoint: "get /chat"}, estimate: r.hold.Estimate}
	if lease := chat.Lease(ctx); r.Policy.Name != "tokens" || lease != time.Minute {
		t.Errorf("got policy %s and a lease of %s", r.Policy.Name, lease)
	}
	if d, err := r.Settle(ctx, 1, AttrCost("tokens", 2)); err != nil || d.Remaining != 8 {
		t.Errorf("Settle: %+v, %v", d, err)
	}

	// Release leaves the granted units charged, and works even if the caller has changed Attrs.
	attrs := map[string]string{"tokens": "50"}
	r, err = s.ReserveCheck(ctx, Request{Client: "a", Attrs: attrs}, 1, AtMost())
	noError(t, err)
	attrs[""] = "invalid"
	noError(t, r.Release(ctx))
	if d, err := s.Check(ctx, Request{Client: "a"}, Cost(0)); err != nil || r.Granted != 8 || d.Remaining != 0 || d.Reset > 24*time.Hour {
		t.Errorf("after a grant of %d: %+v, %v", r.Granted, d, err)
	}
}

// scriptedTarget records its calls. Each letter of script selects the reply to one call: allowed
// (a), denied (d), denied by the fallback (f), or outcome unknown (u). The last letter repeats.
type scriptedTarget struct {
	script string
	start  time.Time
	calls  []string
}

// reserve reserves 3 units with a lease of 30 seconds.
func (s *scriptedTarget) reserve(ctx context.Context, server *Server) (*Reservation, error) {
	s.start = time.Now()
	l := Limit{Window: 30 * time.Second, Algorithm: limit.Concurrency}
	return (&target{server: server, decide: s.decide, limit: l, estimate: newCallOptions(3, nil)}).begin(ctx)
}

// scriptedServer returns a server without a node, whose MaxHold is 35 seconds.
func scriptedServer(log io.Writer) *Server {
	return &Server{log: slog.New(slog.NewTextHandler(log, nil)), holds: newHoldGroup(35 * time.Second)}
}

func (s *scriptedTarget) decide(ctx context.Context, o callOptions) (Decision, error) {
	if ctx.Err() != nil || o.req.ID == 0 {
		return Decision{}, ErrNotExecuted
	}
	reply := s.script[min(len(s.calls), len(s.script)-1)]
	call := time.Since(s.start).String()
	if o.req.End {
		call += fmt.Sprint(":END", o.req.Cost)
	}
	s.calls = append(s.calls, call)
	switch reply {
	case 'f':
		return Decision{Source: SourceFallback}, nil
	case 'u':
		<-time.After(time.Second)
		return Decision{}, ErrOutcomeUnknown
	}
	return Decision{Allowed: reply == 'a'}, nil
}

func TestBackgroundCalls(t *testing.T) {
	for _, c := range []struct {
		name, script string
		work         time.Duration
		want         string
		warnings     int
	}{
		{"renewals", "a", 25 * time.Second, "0s 10s 20s 25s:END7", 0},
		{"failed renewals", "adfa", 25 * time.Second, "0s 10s 10.5s 11s 21s 25s:END7", 1},
		{"MaxHold", "a", time.Minute, "0s 10s 20s 30s 1m0s:END7", 1},
		{"MaxHold between renewals", "a", 36 * time.Second, "0s 10s 20s 30s 36s:END7", 1},
		{"END is retried", "auua", 0, "0s 0s:END7 1s:END7 2.5s:END7", 0},
		{"END is given up", "au", 0, "0s 0s:END7 1s:END7 2.5s:END7 4s:END7", 1},
		{"denial", "d", time.Minute, "0s", 0},
		{"denial by the fallback", "fa", time.Minute, "0s 0s:END0", 0},
		{"unknown outcome", "ua", 0, "0s 1s:END0", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			s := scriptedServer(&log)
			buckets := &scriptedTarget{script: c.script}
			ctx, cancel := context.WithCancel(t.Context())
			r, err := buckets.reserve(ctx, s)
			cancel()
			if err == nil {
				<-time.After(c.work)
				synctest.Wait()
				_, _ = r.Settle(ctx, 7)
				_ = r.Release(ctx)
			}
			s.holds.Tasks.Wait()
			if got := strings.Join(buckets.calls, " "); got != c.want || strings.Count(log.String(), "\n") != c.warnings {
				t.Errorf("%s: got %q, want %q and %d warnings:\n%s", c.name, got, c.want, c.warnings, &log)
			}
		})
	}
}

func TestUndosLeaveRoomForSettlements(t *testing.T) {
	for _, c := range []struct {
		name, others, want string
		work               time.Duration
	}{
		{"after denials by the fallback", "fu", "0s 0s:END7 1s:END7", 0},
		{"after failed settlements", "au", "0s 1s:END7", time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			s, ctx := scriptedServer(&log), t.Context()
			buckets := &scriptedTarget{script: "aua"}
			r, err := buckets.reserve(ctx, s)
			noError(t, err)
			for range 4096 {
				other, err := (&scriptedTarget{script: c.others}).reserve(ctx, s)
				noError(t, err)
				go func() { _ = other.Release(ctx) }()
			}
			<-time.After(c.work)
			_, _ = r.Settle(ctx, 7)
			s.holds.Tasks.Wait()
			got, warnings := strings.Join(buckets.calls, " "), strings.Count(log.String(), "waiting for a retry")
			if got != c.want || warnings != 1 {
				t.Errorf("%s: got %q and %d warnings, want %q and 1", c.name, got, warnings, c.want)
			}
		})
	}
}

func TestReservationKeepsItsKey(t *testing.T) {
	s, ctx := startServer(t, Options{}), t.Context()
	noError(t, s.ApplyPolicies(ctx, strings.NewReader(`
policies:
  - {name: streams, scope: streams, per: api_key, limit: 1, window: 1h, algo: concurrency}
  - {name: quota, limit: 100, window: 366d, cost: price}
  - {name: chat, price: 5}
`)))
	key, err := policy.HashKey([]byte("secret"))
	noError(t, err)
	noError(t, second(s.SetRecord(ctx, policy.RecordChange{Name: "acme", AddKeys: []policy.KeyHash{key}})))
	request := Request{Client: "visitor", APIKey: "Bearer secret"}
	reserve := func(want bool) *Reservation {
		t.Helper()
		r, err := s.ReserveCheck(ctx, request, 1)
		if err != nil || r.Allowed != want {
			t.Fatalf("got %+v, %v; want allowed %v", r, err, want)
		}
		return r
	}
	held := reserve(true)
	reserve(false)
	noError(t, second(s.SetRecord(ctx, policy.RecordChange{Name: "acme", DelKeys: []policy.KeyHash{key}})))
	noError(t, held.Release(ctx))
	noError(t, second(s.SetRecord(ctx, policy.RecordChange{Name: "acme", AddKeys: []policy.KeyHash{key}})))
	noError(t, reserve(true).Release(ctx))
	noError(t, second(reserve(true).Settle(ctx, 1)))
	noError(t, second(s.Check(ctx, Request{Client: "acme"}, Cost(1))))
	if usage, err := s.Usage(ctx, Request{Client: "acme"}); err != nil || len(usage) != 1 || usage[0].Used != 12 {
		t.Errorf("after two requests at their price and two at their own cost: %+v, %v", usage, err)
	}
}
