package commands_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// newTimedNode returns a node that uses one clock for decisions and timing, and a counter of that
// clock's reads.
func newTimedNode(t *testing.T, change ...func(*memcluster.Config)) (w *testNode, readings *int) {
	t.Helper()
	w, readings = newTestNode(t), new(int)
	cfg := w.config()
	cfg.Clock = func() int64 {
		*readings++
		w.now += w.took
		return w.now
	}
	for _, c := range change {
		c(&cfg)
	}
	w.serve(t, cfg)
	return w, readings
}

// Only one fast command in 64 is timed, and each batch of decisions reads the clock once.
func TestTimingIsSampled(t *testing.T) {
	w, readings := newTimedNode(t)
	w.send([]byte(strings.Repeat("RL.ALLOW k 1000 1h\r\n", 640)))
	// Each timed command reads the clock twice. Allow 5 more reads, one for each batch of replies.
	if maxReads := 2*640/64 + 5; *readings > maxReads {
		t.Errorf("the clock was read %d times, want at most %d", *readings, maxReads)
	}
	*readings = 0
	w.send([]byte(strings.Repeat("PING\r\n", 640)))
	if want := 2 * 640 / 64; *readings != want {
		t.Errorf("the clock was read %d times for PING, want %d", *readings, want)
	}
}

// INFO and LATENCY HISTOGRAM extrapolate from the timed calls to all calls.
func TestTimingEstimates(t *testing.T) {
	w, _ := newTimedNode(t)
	for i := range 640 {
		w.took = 0
		if i%64 == 0 {
			w.took = 25_000
		}
		w.send([]byte("RL.ALLOW k 1000 1h\r\n"))
	}
	w.took = 0
	out, _ := w.send([]byte("INFO commandstats\r\n"))
	if want := "cmdstat_rl.allow:calls=640,usec=16000,usec_per_call=25.00,"; !strings.Contains(string(out), want) {
		t.Errorf("want %s in\n%s", want, out)
	}
	out, _ = w.send([]byte("LATENCY HISTOGRAM rl.allow\r\n"))
	if got, want := memcluster.Show(t, out), "[\"rl.allow\" [\"calls\" 640 \"histogram_usec\" [33 640]]]\n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// Events.Decided receives one duration for all decisions of a batch. A slow batch is also recorded
// as a LATENCY event.
func TestTimingOfBatches(t *testing.T) {
	type batchEvent struct {
		lane, nanos int64
		n           int
	}
	var got []batchEvent
	w, _ := newTimedNode(t, func(cfg *memcluster.Config) {
		cfg.OnConfirmed = func(lane, nanos int64, n int) { got = append(got, batchEvent{lane, nanos, n}) }
	})
	w.send([]byte("CONFIG SET latency-monitor-threshold 100\r\n"))
	// The first call of each command is always timed. Make these calls now, so that their clock reads
	// do not lengthen the batch that is measured below.
	w.send([]byte("PING\r\nRL.ALLOW k 9 1h\r\n"))
	got = nil
	w.took = 120_000_000
	w.send([]byte("RL.ALLOW k 9 1h\r\nPING\r\nRL.ALLOW k 9 1h\r\n"))
	w.took = 0
	w.send([]byte("PING\r\n"))
	if want := (batchEvent{w.session.ID(), 120_000_000, 2}); len(got) != 1 || got[0] != want {
		t.Errorf("got events %v, want %v once", got, want)
	}
	out, _ := w.send([]byte("LATENCY LATEST\r\n"))
	at := strconv.FormatInt(start/1_000_000_000, 10)
	if got, want := memcluster.Show(t, out), `[["fast-command" `+at+" 120 120]]\n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// LATENCY keeps the last 160 spikes of an event, and its all-time maximum.
func TestLatencyHistoryIsBounded(t *testing.T) {
	w := newTestNode(t)
	w.send([]byte("CONFIG SET latency-monitor-threshold 1\r\n"))
	const second, ms = int64(1_000_000_000), int64(1_000_000)
	w.handler.Took(commands.LatencySweep, start, ms-1)
	for i := range int64(200) {
		w.handler.Took(commands.LatencySweep, start+i*second, (1000-i)*ms)
		w.handler.Took(commands.LatencySweep, start+i*second+1, ms)
	}
	out, _ := w.send([]byte("LATENCY HISTORY sweep\r\n"))
	if got := memcluster.Show(t, out); strings.Count(got, " ") != 2*160-1 || !strings.HasSuffix(got, " 801]]\n") {
		t.Errorf("history %s", got)
	}
	out, _ = w.send([]byte("LATENCY LATEST\r\n"))
	if got, want := memcluster.Show(t, out), "[[\"sweep\" "+strconv.FormatInt(start/second+199, 10)+" 801 1000]]\n"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, event := range []commands.LatencyEvent{commands.LatencyCommand, commands.LatencyEviction, commands.LatencyFastCommand} {
		w.handler.Took(event, start, ms)
	}
	out, _ = w.send([]byte("LATENCY DOCTOR\r\n"))
	for _, event := range []string{"command: ", "eviction: ", "fast-command: ", "sweep: "} {
		if !strings.Contains(string(out), event) {
			t.Errorf("LATENCY DOCTOR does not mention %s\n%s", event, out)
		}
	}
}
