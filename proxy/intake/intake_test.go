package intake

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/base/system"
)

func TestQueueLetsOneBatchGoAfterEachPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pauses := make(chan struct{})
		q := newQueue(3, func() { <-pauses })
		ctx, cancel := context.WithCancel(t.Context())
		var gone atomic.Int64 // a bit for each goroutine
		for i := range 11 {
			go func() {
				q.wait(ctx)
				gone.Or(1 << i)
			}()
			synctest.Wait()
		}
		expect := func(want int64) {
			t.Helper()
			if synctest.Wait(); gone.Load() != want {
				t.Errorf("got %011b, want %011b", gone.Load(), want)
			}
		}
		expect(0b00_000_000_111)
		pauses <- struct{}{}
		expect(0b00_000_111_111)
		cancel()
		expect(0b10_110_111_111)
		close(pauses)
		expect(0b11_111_111_111)
	})
}

// connTo returns a connection whose other end has the state in peer.
func connTo(peer *system.Peer) *Conn {
	socket, _ := net.Pipe()
	c := New(false, func() {}).Wrap(socket)
	c.peer = func() system.Peer { return *peer }
	return c
}

func TestHTTPCallers(t *testing.T) {
	reset := func(after time.Duration) system.Peer { return system.Peer{Closed: true, Unread: true, Silent: after} }
	for name, tc := range map[string]struct {
		atTurn, atClose system.Peer
		admitted        bool
		abandoned       uint64
	}{
		"patient":                {system.Peer{Silent: time.Minute}, system.Peer{Closed: true, Silent: time.Second}, true, 0},
		"netcat":                 {system.Peer{Closed: true}, system.Peer{Closed: true}, true, 0},
		"left before its turn":   {system.Peer{Closed: true, Silent: late}, reset(late), false, 1},
		"left the answer unread": {system.Peer{}, reset(200 * time.Millisecond), true, 1},
		"visitor left at once":   {system.Peer{}, reset(time.Millisecond), true, 0},
		"reset when idle":        {system.Peer{}, reset(5 * time.Second), true, 0},
	} {
		peer := tc.atTurn
		c := connTo(&peer)
		admitted := Of(c).Admit()
		peer = tc.atClose
		_, _ = c.Close(), c.Close()
		if admitted != tc.admitted || c.intake.Abandoned() != tc.abandoned {
			t.Errorf("%s: admitted %t, and %d abandoned", name, admitted, c.intake.Abandoned())
		}
	}
}

func TestOnlyALongWaitIsATimeoutOverHTTP(t *testing.T) {
	for waited, want := range map[time.Duration]uint64{9 * time.Second: 0, 10 * time.Second: 1} {
		c := connTo(&system.Peer{Closed: true, Silent: waited})
		if c.Admit(); c.intake.Abandoned() != 1 || c.intake.TimedOut() != want {
			t.Errorf("after %s: %d abandoned, and %d timed out", waited, c.intake.Abandoned(), c.intake.TimedOut())
		}
	}
}

func TestBusyConnectionIsStillWatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var peer system.Peer
		c := connTo(&peer)
		if first, second := c.Admit(), c.Admit(); !first || !second {
			t.Error("a caller that waits is not admitted")
		}
		<-time.After(late)
		if peer = (system.Peer{Closed: true, Silent: late}); c.Admit() {
			t.Error("a caller that has left is admitted")
		}
	})
}

func TestTurnBeforeTheRequest(t *testing.T) {
	for arrival, want := range map[time.Duration]time.Duration{0: 0, time.Minute: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := connTo(new(system.Peer))
			c.intake.decisions = newQueue(1, func() { <-time.After(time.Second) })
			expectWait := func(what string, want time.Duration, step func()) {
				began := time.Now()
				if step(); time.Since(began) != want {
					t.Errorf("%s has waited %v, want %v", what, time.Since(began), want)
				}
			}
			c.Admit()
			expectWait("a connection of an idle node", 0, c.AwaitNext)
			go c.intake.decisions.wait(t.Context())
			synctest.Wait()
			expectWait("a connection behind another", 2*time.Second, c.AwaitNext)
			<-time.After(arrival)
			expectWait("its request", want, func() { c.Admit() })
			expectWait("a further request", time.Second, func() { c.Admit() })
		})
	}
}

func TestGRPCCallers(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		peer                    system.Peer
		timeout, cancel, queued time.Duration // the decision takes 15 ms after the time in the queue
		decided                 bool
		abandoned               uint64
	}{
		"patient":                {system.Peer{Silent: time.Second}, time.Minute, time.Hour, time.Second, true, 0},
		"visitor left at once":   {system.Peer{}, time.Minute, ms, 2 * ms, false, 0},
		"canceled in the queue":  {system.Peer{}, 250 * ms, 200 * ms, time.Second, false, 1},
		"visitor left the queue": {system.Peer{}, time.Minute, 200 * ms, time.Second, false, 0},
		"visitor left a stall":   {system.Peer{Silent: time.Second}, time.Minute, ms, 2 * ms, false, 0},
		"expired while deciding": {system.Peer{}, 20 * ms, time.Hour, 10 * ms, true, 1},
		"expired in the socket":  {system.Peer{Silent: time.Second}, 200 * ms, time.Hour, 0, false, 1},
		"connection closed":      {system.Peer{Closed: true, Silent: time.Second}, time.Minute, time.Hour, 0, false, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := connTo(&tc.peer)
			c.intake.decisions = newQueue(1, func() { <-time.After(tc.queued) })
			c.intake.decisions.wait(t.Context())
			ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
			defer cancel()
			defer time.AfterFunc(tc.cancel, cancel).Stop()
			ran := false
			decided := c.Call(ctx, func() {
				ran = true
				<-time.After(15 * ms)
			})
			if decided != tc.decided || ran != decided || c.intake.Abandoned() != tc.abandoned {
				t.Errorf("%s: decided %t (%t), and %d abandoned", name, decided, ran, c.intake.Abandoned())
			}
			if got := c.intake.TimedOut(); got != tc.abandoned {
				t.Errorf("%s: %d timed out", name, got)
			}
		})
	}
}

func TestHealthChecksAreNeverAbandoned(t *testing.T) {
	c := connTo(&system.Peer{Closed: true, Unread: true, Silent: time.Second})
	c.Unread(time.Second)
	if c.Close(); c.intake.Abandoned() != 0 {
		t.Error("a connection that has asked for no decision is counted")
	}
}

func TestCallAfterItsConnectionWasClosed(t *testing.T) {
	peer := system.Peer{Closed: true, Silent: time.Second}
	c := connTo(&peer)
	c.Close()
	peer = system.Peer{} // a closed socket tells nothing
	if decided := c.Call(t.Context(), func() {}); decided || c.intake.Abandoned() != 1 {
		t.Errorf("decided %t, and %d abandoned", decided, c.intake.Abandoned())
	}
}

func TestVisitorLeavesAnAnswerUnread(t *testing.T) {
	c := connTo(new(system.Peer))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	c.Call(ctx, func() {})
	c.Unread(time.Second)
	if c.Unread(time.Hour); c.intake.Abandoned() != 1 {
		t.Errorf("%d abandoned, want only the one that has timed out", c.intake.Abandoned())
	}
}
