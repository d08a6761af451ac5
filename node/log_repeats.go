package node

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// Each message is logged at most maxRepeats times per repeatWindow. Further repeats are only
	// counted.
	repeatWindow = time.Minute
	maxRepeats   = 10
	// repeatKinds limits the number of distinct messages with their own counter; the rest share
	// one. The limit is needed because libraries log messages too.
	repeatKinds = 256
)

// repeatLimiter is a slog.Handler that passes at most maxRepeats similar records per window, and
// then logs how many it suppressed. Debug records always pass, and so do records with the attribute
// "audit", which tell who changed something.
//
// Records are similar if they have the same level, message and "why" attribute, so a frequent
// reason does not hide a rare one. Values of "why" must be constants; text that a peer controls
// belongs in "err".
type repeatLimiter struct {
	slog.Handler
	shared *repeatCounts
}

type repeatCounts struct {
	root slog.Handler // writes the summaries

	mu    sync.Mutex
	began time.Time // start of the current window
	seen  map[repeatKey]int
}

type repeatKey struct {
	level   slog.Level
	message string
	why     string
}

func keyOf(record slog.Record) (key repeatKey, audit bool) {
	key = repeatKey{level: record.Level, message: record.Message}
	for a := range record.Attrs {
		if a.Key == "why" && key.why == "" {
			key.why = a.Value.String()
		}
		audit = audit || a.Key == "audit"
	}
	return key, audit
}

// LimitRepeats returns a logger that writes to next, but summarizes messages that repeat. stop ends its
// goroutine and writes the last summary. It can be called again.
func LimitRepeats(next slog.Handler) (_ *slog.Logger, stop func()) {
	r := newRepeatLimiter(next)
	ctx, cancel := context.WithCancel(context.Background())
	var task sync.WaitGroup
	task.Go(func() { r.summarize(ctx) })
	return slog.New(r), func() {
		cancel()
		task.Wait()
	}
}

// summarize periodically logs the counts of suppressed messages, even if nothing else is logged.
func (r *repeatLimiter) summarize(ctx context.Context) {
	tick := time.NewTicker(repeatWindow)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			r.flush(time.Now()) //nolint:forbidigo // slog takes the times of records from this clock too
			return
		case now := <-tick.C:
			r.expire(now)
		}
	}
}

func newRepeatLimiter(next slog.Handler) *repeatLimiter {
	return &repeatLimiter{Handler: next, shared: &repeatCounts{root: next, seen: make(map[repeatKey]int)}}
}

// Handle implements slog.Handler. It uses the record's time as the current time.
func (r *repeatLimiter) Handle(ctx context.Context, record slog.Record) error {
	if key, audit := keyOf(record); record.Level > slog.LevelDebug && !audit {
		r.expire(record.Time)
		if !r.shared.pass(key) {
			return nil
		}
	}
	return r.Handler.Handle(ctx, record)
}

// WithAttrs implements slog.Handler.
func (r *repeatLimiter) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &repeatLimiter{r.Handler.WithAttrs(attrs), r.shared}
}

// WithGroup implements slog.Handler.
func (r *repeatLimiter) WithGroup(name string) slog.Handler {
	return &repeatLimiter{r.Handler.WithGroup(name), r.shared}
}

// expire logs the counts of suppressed messages if the current window has ended.
func (r *repeatLimiter) expire(now time.Time) { r.shared.rotate(now, now.Add(-repeatWindow)) }

// flush ends the current window early and logs the counts of suppressed messages.
func (r *repeatLimiter) flush(now time.Time) { r.shared.rotate(now, now) }

func (c *repeatCounts) pass(key repeatKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.seen[key]; !known && len(c.seen) >= repeatKinds {
		key.message, key.why = "(others)", ""
	}
	c.seen[key]++
	return c.seen[key] <= maxRepeats
}

// rotate starts a new window and logs the suppressed counts of the old one. It does nothing if the
// current window began after latest.
func (c *repeatCounts) rotate(now, latest time.Time) {
	c.mu.Lock()
	if c.began.After(latest) {
		c.mu.Unlock()
		return
	}
	seen := c.seen
	c.began, c.seen = now, make(map[repeatKey]int)
	c.mu.Unlock()

	var suppressed []repeatKey
	for key, n := range seen {
		if n > maxRepeats {
			suppressed = append(suppressed, key)
		}
	}
	slices.SortFunc(suppressed, func(a, b repeatKey) int {
		return cmp.Or(strings.Compare(a.message, b.message), strings.Compare(a.why, b.why))
	})
	for _, key := range suppressed {
		record := slog.NewRecord(now, key.level, "repeated messages were left out", 0)
		record.AddAttrs(slog.String("message", key.message), slog.Int("times", seen[key]-maxRepeats))
		if key.why != "" {
			record.AddAttrs(slog.String("why", key.why))
		}
		_ = c.root.Handle(context.Background(), record) // slog.Logger ignores handler errors too
	}
}
