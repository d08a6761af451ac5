package reservation

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

const (
	// IDLease is how long a rate limit at least remembers a request ID after its last call (limit.InFlightTTL).
	IDLease = 10 * time.Minute
	// renewalsPerLease is how often a reservation is renewed within one lease period. Renewing early
	// leaves time to retry a failed renewal before the lease expires.
	renewalsPerLease = 3
	// minRenewPause keeps a tiny lease from causing a busy loop.
	minRenewPause = 10 * time.Millisecond
)

// LeaseOf returns how long a bucket with the given window keeps a reservation that is not renewed.
func LeaseOf(concurrency bool, window time.Duration) time.Duration {
	if concurrency {
		return window
	}
	return IDLease
}

// RenewPause returns the time from one renewal of a lease to the next.
func RenewPause(lease time.Duration) time.Duration {
	return max(lease/renewalsPerLease, minRenewPause)
}

// Hold is an allowed reservation. It is safe for concurrent use.
type Hold[C, D any] struct {
	*state[C, D]

	cleanup runtime.Cleanup
}

// state is the part of a Hold that background tasks refer to, so that the garbage collector can
// detect a Hold that its caller dropped without ending it.
type state[C, D any] struct {
	Estimate     C      // the reserved costs; constant
	StopRenewing func() // End calls it

	group  *Group
	target Target[C, D]
	began  time.Time

	once   sync.Once // ends the reservation only once, and sets result and err
	result D
	err    error
}

// Start keeps the reservation that was requested at began from expiring. It assumes lease until it
// calls t.Lease, after RenewPause(lease). A request that ends sooner needs neither that call nor a goroutine.
func Start[C, D any](g *Group, t Target[C, D], estimate C, began time.Time, lease time.Duration) *Hold[C, D] {
	s := &state[C, D]{Estimate: estimate, group: g, target: t, began: began}
	ctx, cancel := context.WithCancel(g.Tasks.Context())
	timer := time.AfterFunc(began.Add(RenewPause(lease)).Sub(background.Now()), func() {
		g.Tasks.Go(func() { s.renew(ctx) })
	})
	s.StopRenewing = func() {
		timer.Stop()
		cancel()
	}
	h := &Hold[C, D]{state: s}
	h.cleanup = runtime.AddCleanup(h, (*state[C, D]).abandon, s)
	return h
}

// renew repeats the request until ctx is done or MaxHold has passed. A renewal that arrives just
// after the reservation has ended is harmless, because the bucket remembers the ended request ID.
func (s *state[C, D]) renew(ctx context.Context) {
	g := s.group
	last, failing := s.began, false
	for {
		pause := RenewPause(s.target.Lease(ctx))
		if failing {
			pause = min(pause, g.RenewRetryPause)
		}
		if g.ReportAtMaxHold {
			pause = min(pause, g.MaxHold-last.Sub(s.began))
		}
		if !background.Sleep(ctx, last.Add(pause).Sub(background.Now())) || ctx.Err() != nil {
			return
		}
		if last = background.Now(); last.Sub(s.began) >= g.MaxHold {
			s.target.Report(TooOld, nil)
			return
		}
		err := s.target.Renew(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil && !failing {
			s.target.Report(RenewFailed, err)
		}
		failing = err != nil
	}
}

// End stops the renewals and settles the reservation, even if ctx is done. Later calls only repeat
// the first result.
func (h *Hold[C, D]) End(ctx context.Context, final C) (D, error) {
	h.cleanup.Stop()
	// Keep h reachable until its cleanup is stopped. Otherwise the garbage collector could end the
	// reservation as abandoned.
	runtime.KeepAlive(h)
	return h.end(context.WithoutCancel(ctx), final)
}

func (s *state[C, D]) end(ctx context.Context, final C) (D, error) {
	s.once.Do(func() {
		s.StopRenewing()
		s.result, s.err = s.target.Settle(ctx, final)
	})
	return s.result, s.err
}

func (s *state[C, D]) abandon() {
	s.group.Tasks.Go(func() {
		s.target.Report(Abandoned, nil)
		_, _ = s.end(s.group.Tasks.Context(), s.Estimate) // if this fails, the reservation expires by itself
	})
}

const (
	// EndRetryTime is how long END is retried. A bucket remembers an ended request for only twice as
	// long (limit.EndedTTL), and would charge a later retry again.
	EndRetryTime = 5 * time.Second
	// maxEnding limits the number of reservations whose END is being retried. This bounds memory use
	// during an outage.
	maxEnding = 1 << 12
	// MaxUndoing is the part of maxEnding that undos may use. Every new request can cause an undo
	// during an outage, so the other retries are kept for Settle and Release.
	MaxUndoing = maxEnding / 4
)

// RetryEnd repeats a failed END in the background until it is confirmed. It gives up EndRetryTime
// after first, the start of the first attempt.
func RetryEnd[C, D any](g *Group, t Target[C, D], final C, first time.Time) {
	retry(g, t, final, first, maxEnding)
}

// Undo refunds, in the background, a request that was not allowed, but that a node may have charged
// without answering. All costs in zero must be 0.
func Undo[C, D any](g *Group, t Target[C, D], zero C) {
	retry(g, t, zero, background.Now(), MaxUndoing)
}

// retry gives up at once if budget or more reservations are already being retried.
func retry[C, D any](g *Group, t Target[C, D], final C, first time.Time, budget int32) {
	if g.ending.Add(1) > budget {
		g.ending.Add(-1)
		t.Report(NoRoom, fmt.Errorf("at least %d other reservations are waiting for a retry", budget))
		return
	}
	g.Tasks.Go(func() {
		defer g.ending.Add(-1)
		ctx, cancel := context.WithDeadline(g.Tasks.Context(), first.Add(EndRetryTime))
		defer cancel()
		err := t.SendEnd(ctx, final)
		for g.Retriable(err) && background.Sleep(ctx, g.EndRetryPause()) {
			err = t.SendEnd(ctx, final)
		}
		if err != nil {
			t.Report(EndFailed, err)
		}
	})
}
