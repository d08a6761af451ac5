package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// record returns a log record whose time is the offset at from a fixed start.
func record(at time.Duration, level slog.Level, message string) slog.Record {
	return slog.NewRecord(time.Unix(1000, 0).Add(at), level, message, 0)
}

// handlerWithoutTime returns a text handler that omits timestamps.
func handlerWithoutTime(b *bytes.Buffer) slog.Handler {
	return slog.NewTextHandler(b, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})
}

// lines returns how often each line occurs in b, and resets b.
func lines(b *bytes.Buffer) map[string]int {
	got := make(map[string]int)
	for line := range strings.Lines(b.String()) {
		got[strings.TrimSpace(line)]++
	}
	b.Reset()
	return got
}

func TestRepeats(t *testing.T) {
	var b bytes.Buffer
	r := newRepeatLimiter(handlerWithoutTime(&b))
	handle := func(h slog.Handler, n int, at time.Duration, level slog.Level, message string) {
		t.Helper()
		for range n {
			if err := h.Handle(t.Context(), record(at, level, message)); err != nil {
				t.Fatal(err)
			}
		}
	}
	expect := func(want map[string]int) {
		t.Helper()
		if diff := cmp.Diff(want, lines(&b)); diff != "" {
			t.Error(diff)
		}
	}
	// Records that differ only in "addr" share a counter. Each level has its own.
	peer := r.WithAttrs([]slog.Attr{slog.String("addr", "a")})
	handle(r, 5, 0, slog.LevelWarn, "refused")
	handle(peer, 7, time.Second, slog.LevelWarn, "refused")
	handle(r.WithGroup("g"), 3, time.Second, slog.LevelInfo, "refused")
	handle(r, 100, 59*time.Second, slog.LevelDebug, "refused")
	expect(map[string]int{
		"level=WARN msg=refused":        5,
		"level=WARN msg=refused addr=a": 5,
		"level=INFO msg=refused":        3,
		"level=DEBUG msg=refused":       100,
	})

	// The first record after the window triggers the summary and starts a new window. The summary
	// does not inherit that record's attributes.
	handle(peer, 12, time.Minute, slog.LevelInfo, "other")
	expect(map[string]int{
		`level=WARN msg="repeated messages were left out" message=refused times=2`: 1,
		"level=INFO msg=other addr=a": 10,
	})
	handle(r, 1, time.Minute+time.Second, slog.LevelWarn, "refused")
	r.expire(time.Unix(1000, 0).Add(2*time.Minute - 1))
	expect(map[string]int{"level=WARN msg=refused": 1})

	// expire writes the summary even if no further record arrives.
	r.expire(time.Unix(1000, 0).Add(2 * time.Minute))
	expect(map[string]int{`level=INFO msg="repeated messages were left out" message=other times=2`: 1})
	r.expire(time.Unix(1000, 0).Add(3 * time.Minute))
	expect(map[string]int{})

	// flush writes the summary before the window has ended.
	handle(r, 11, 3*time.Minute, slog.LevelError, "late")
	r.flush(time.Unix(1000, 0).Add(3*time.Minute + 1))
	expect(map[string]int{
		"level=ERROR msg=late": 10,
		`level=ERROR msg="repeated messages were left out" message=late times=1`: 1,
	})
}

// Suppressing a frequent "why" value does not suppress the same message with another value.
func TestRepeatsByReason(t *testing.T) {
	var b bytes.Buffer
	log := slog.New(newRepeatLimiter(handlerWithoutTime(&b)))
	for range maxRepeats + 3 {
		log.Warn("refused", "addr", "a", "why", "cluster")
	}
	log.Warn("refused", "addr", "b", "why", "tls")
	log.Handler().(*repeatLimiter).flush(time.Now())
	if diff := cmp.Diff(map[string]int{
		"level=WARN msg=refused addr=a why=cluster":                                            maxRepeats,
		"level=WARN msg=refused addr=b why=tls":                                                1,
		`level=WARN msg="repeated messages were left out" message=refused times=3 why=cluster`: 1,
	}, lines(&b)); diff != "" {
		t.Error(diff)
	}
}

// The number of repeat counters is bounded, however many distinct messages are logged.
func TestRepeatsAreBounded(t *testing.T) {
	var b bytes.Buffer
	r := newRepeatLimiter(handlerWithoutTime(&b))
	const messages = repeatKinds + 100
	for i := range messages {
		_ = r.Handle(t.Context(), record(0, slog.LevelInfo, fmt.Sprintf("message %d", i)))
	}
	if n := len(r.shared.seen); n > repeatKinds+1 {
		t.Errorf("%d messages are counted", n)
	}
	if n := len(lines(&b)); n != repeatKinds+maxRepeats {
		t.Errorf("%d of %d lines were written", n, messages)
	}
	r.flush(time.Unix(1000, 0))
	if diff := cmp.Diff(map[string]int{`level=INFO msg="repeated messages were left out" message=(others) times=90`: 1}, lines(&b)); diff != "" {
		t.Error(diff)
	}
}

func TestRepeatsEnabled(t *testing.T) {
	r := newRepeatLimiter(slog.NewTextHandler(&bytes.Buffer{}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	if r.Enabled(context.Background(), slog.LevelInfo) || !r.Enabled(context.Background(), slog.LevelWarn) {
		t.Error("Enabled does not use the level of the wrapped handler")
	}
}

func TestAuditRecordsAreNeverLeftOut(t *testing.T) {
	var b bytes.Buffer
	log := slog.New(newRepeatLimiter(handlerWithoutTime(&b)))
	for range 3 * maxRepeats {
		log.Warn("changed", "user", "ann", "audit", true)
	}
	if diff := cmp.Diff(map[string]int{"level=WARN msg=changed user=ann audit=true": 3 * maxRepeats}, lines(&b)); diff != "" {
		t.Error(diff)
	}
}
