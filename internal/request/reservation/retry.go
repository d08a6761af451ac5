package reservation

import (
	"context"
	"fmt"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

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
