package bus

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// withFakeTimeClient runs test under synctest, with a test server and a connected Client.
func withFakeTimeClient(t *testing.T, test func(t *testing.T, srv *callee, calls *caller), change ...func(*ClientConfig)) {
	t.Helper()
	withFakeTime(t, func(t *testing.T, a *node, net *pipeNetwork) {
		b := newDialer(t, func(c *Config) { c.Dial = net.dial })
		srv := a.serveCalls(t, LaneDecide)
		calls := client(t, b, a, LaneDecide, change...)
		next(t, calls.up)
		test(t, srv, calls)
	})
}

// Each call has its own timeout, and a reply that arrives after the timeout is ignored.
func TestTimeout(t *testing.T) {
	withFakeTimeClient(t, func(t *testing.T, srv *callee, calls *caller) {
		begin := time.Now()
		long := calls.begin(t, kindLater, "long", 300*time.Millisecond)
		short := calls.begin(t, kindLater, "short", 100*time.Millisecond)
		if err := next(t, short); !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if took := time.Since(begin); took != 100*time.Millisecond {
			t.Errorf("took %s", took)
		}
		srv.release()
		if err := next(t, long); err != nil {
			t.Errorf("the longer call: %v", err)
		}
		calls.expect(t, kindEcho, "still there")
	})
}

// A pooled timer from a finished call must not expire a later call.
func TestTimersReused(t *testing.T) {
	withFakeTimeClient(t, func(t *testing.T, _ *callee, calls *caller) {
		for range 100 {
			if err := next(t, calls.begin(t, kindEcho, "x", 50*time.Millisecond)); err != nil {
				t.Fatal(err)
			}
			<-time.After(10 * time.Millisecond)
		}
	})
}

// Reply.Hold extends the timeout of a call, up to the caller's MaxHold.
func TestHold(t *testing.T) {
	withFakeTimeClient(t, func(t *testing.T, srv *callee, calls *caller) {
		held := calls.begin(t, kindHold, "x", 100*time.Millisecond)
		<-time.After(900 * time.Millisecond)
		srv.release()
		if err := next(t, held); err != nil {
			t.Error(err)
		}
	})
	allow := func(c *ClientConfig) { c.Limits.MaxHold = 500 * time.Millisecond }
	withFakeTimeClient(t, func(t *testing.T, _ *callee, calls *caller) {
		begin := time.Now()
		held := calls.begin(t, kindHold, "x", 100*time.Millisecond)
		if err := next(t, held); !errors.Is(err, ErrOutcomeUnknown) || time.Since(begin) != 500*time.Millisecond {
			t.Errorf("got %v after %s", err, time.Since(begin))
		}
	}, allow)
}

// The Client reconnects if all calls time out for SilenceLimit, but not if some get replies.
func TestSilence(t *testing.T) {
	withFakeTimeClient(t, func(t *testing.T, _ *callee, calls *caller) {
		begin := time.Now()
		for err := error(nil); err == nil; {
			result := make(chan error, 1)
			err = calls.Start(kindLater, nil, 100*time.Millisecond, func(_ []byte, err error) { result <- err })
			if err == nil {
				_ = next(t, result)
			}
			if time.Since(begin) > time.Minute {
				t.Fatal("the connection was never closed")
			}
		}
		last := next(t, calls.down)
		if took := time.Since(begin); !errors.Is(last, errSilent) || took > 2300*time.Millisecond {
			t.Errorf("ended after %s with %v", took, last)
		}
		next(t, calls.up) // wait until the Client has replaced the silent connection
		calls.expect(t, kindEcho, "back")
	})
	withFakeTimeClient(t, func(t *testing.T, _ *callee, calls *caller) {
		for range 50 {
			_ = next(t, calls.begin(t, kindLater, "", 100*time.Millisecond))
			calls.expect(t, kindEcho, "x")
		}
		if len(calls.down) > 0 {
			t.Errorf("the connection was closed: %v", <-calls.down)
		}
	})
}

// switchable is a Condition that a test can turn off. It records whether it was checked.
type switchable struct{ off, asked atomic.Bool }

func (s *switchable) Holds() bool {
	s.asked.Store(true)
	return !s.off.Load()
}

// SendIf delivers the reply while its Condition holds, and causes ErrOutcomeUnknown otherwise.
func TestCondition(t *testing.T) {
	a, b := startNode(t), newDialer(t)
	condition := new(switchable)
	a.serveCalls(t, LaneDecide, func(c *ServeConfig) {
		c.Handler = func(_ *Conn, _ byte, payload []byte, reply Reply) {
			reply.SendIf(payload, condition)
		}
	})
	calls := client(t, b, a, LaneDecide)
	calls.expect(t, kindEcho, "it holds")
	if !condition.asked.Load() {
		t.Error("the condition was not checked")
	}
	condition.off.Store(true)
	if reply, err := calls.Call(t.Context(), kindEcho, []byte("x")); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("got %q, %v", reply, err)
	}
}

// If several replies share one write, only the replies whose own Condition is false are marked as
// invalid (answerWithdrawn).
func TestConditionsInABatch(t *testing.T) {
	a, b := startNode(t), newDialer(t)
	l := a.listen(t, LaneDecide)
	dialed, accepted := pair(t, b, a, l)
	out := newOutbox(accepted, 1<<20, testTimeout)
	for i := range 10 {
		var c Condition
		if i%3 > 0 {
			c = constant(i%3 == 1)
		}
		if _, err := out.add(frame{id: uint32(i), kind: answerReply, payload: []byte{byte(i)}}, c); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.flush(); err != nil {
		t.Fatal(err)
	}
	frames := newFrameReader(dialed, 10)
	for i := range 10 {
		f, err := frames.next()
		if err != nil {
			t.Fatal(err)
		}
		want := byte(answerReply)
		if i%3 == 2 {
			want = answerWithdrawn
		}
		if f.id != uint32(i) || f.kind != want {
			t.Errorf("reply %d: id %d, kind %d, want kind %d", i, f.id, f.kind, want)
		}
	}
}

// When the connection breaks, sent calls fail with ErrOutcomeUnknown and queued calls with
// ErrNotDone.
func TestConnectionLoss(t *testing.T) {
	withFakeTime(t, func(t *testing.T, a *node, network *pipeNetwork) {
		b := newDialer(t, func(c *Config) { c.Dial = network.dial })
		l := a.listen(t, LaneDecide)
		calls := client(t, b, a, LaneDecide)
		peer, err := l.AcceptConn()
		if err != nil {
			t.Fatal(err)
		}
		next(t, calls.up)
		sent := calls.begin(t, kindEcho, "sent", testTimeout)
		frames := newFrameReader(peer, 100)
		if f, err := frames.next(); err != nil || string(f.payload) != "sent" {
			t.Fatalf("got %q, %v", f.payload, err)
		}
		writing := calls.begin(t, kindEcho, "nobody reads this", testTimeout)
		synctest.Wait()
		queued := calls.begin(t, kindEcho, "nor this", testTimeout)
		peer.Close()
		for name, r := range map[string]struct {
			result <-chan error
			want   error
		}{
			"sent":    {sent, ErrOutcomeUnknown},
			"writing": {writing, ErrOutcomeUnknown},
			"queued":  {queued, ErrNotDone},
		} {
			err := next(t, r.result)
			if !errors.Is(err, r.want) || errors.Is(err, ErrNotDone) && errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("%s: got %v, want %v", name, err, r.want)
			}
		}
	})
}

// Without a connection, Start and Send fail at once, while Call waits for a connection.
func TestNotConnected(t *testing.T) {
	withFakeTime(t, func(t *testing.T, a *node, network *pipeNetwork) {
		var reachable atomic.Bool
		b := newDialer(t, func(c *Config) {
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				if !reachable.Load() {
					return nil, errors.New("no route")
				}
				return network.dial(ctx, addr)
			}
		})
		a.serveCalls(t, LaneDecide)
		calls := client(t, b, a, LaneDecide)
		_ = next(t, calls.down)
		begin := time.Now()
		none := func([]byte, error) { t.Error("done was called") }
		if err := calls.Start(kindEcho, nil, time.Second, none); !errors.Is(err, ErrNotDone) {
			t.Errorf("Start: %v", err)
		}
		if _, ok := calls.Peer(); ok {
			t.Error("the client is connected")
		}
		if took := time.Since(begin); took != 0 {
			t.Errorf("Start and Send took %s to fail", took)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := calls.Call(ctx, kindEcho, nil); !errors.Is(err, ErrNotDone) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Call: %v", err)
		}
		if took := time.Since(begin); took != time.Second {
			t.Errorf("Call took %s", took)
		}
		time.AfterFunc(time.Second, func() { reachable.Store(true) })
		calls.expect(t, kindEcho, "now")
	})
}

// The reconnect delay doubles with each attempt, and a long-lived connection resets it.
func TestBackoff(t *testing.T) {
	withFakeTime(t, func(t *testing.T, a *node, network *pipeNetwork) {
		attempts := make(chan time.Time, 100)
		var reachable atomic.Bool
		b := newDialer(t, func(c *Config) {
			c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				attempts <- time.Now()
				if !reachable.Load() {
					return nil, errors.New("no route")
				}
				return network.dial(ctx, addr)
			}
		})
		expectPauses := func(last time.Time, want ...time.Duration) time.Time {
			t.Helper()
			var pauses []time.Duration
			for range want {
				at := <-attempts
				pauses = append(pauses, at.Sub(last))
				last = at
			}
			if !slices.Equal(pauses, want) {
				t.Errorf("pauses %v, want %v", pauses, want)
			}
			return last
		}
		const ms = time.Millisecond
		l := a.listen(t, LaneDecide)
		calls := client(t, b, a, LaneDecide)
		last := expectPauses(time.Now(), 0, 10*ms, 20*ms, 40*ms, 80*ms, 160*ms, 320*ms, 640*ms, time.Second, time.Second)

		reachable.Store(true)
		peer, err := l.AcceptConn()
		if err != nil {
			t.Fatal(err)
		}
		last = expectPauses(last, time.Second)
		next(t, calls.up)
		peer.Close() // a short-lived connection must not reset the Client's reconnect delay
		last = expectPauses(last, time.Second)
		if peer, err = l.AcceptConn(); err != nil {
			t.Fatal(err)
		}
		next(t, calls.up)
		<-time.After(time.Minute)
		peer.Close()
		expectPauses(last, time.Minute+10*ms)
		if peer, err = l.AcceptConn(); err != nil {
			t.Fatal(err)
		}
		calls.Close()
		if n, err := peer.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read %d, %v", n, err)
		}
		peer.Close()
	})
}

// A dial that fails slowly does not reset the reconnect delay.
func TestBackoffAfterSlowAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attempts := make(chan time.Time)
		b := newDialer(t, func(c *Config) {
			c.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
				attempts <- time.Now()
				<-ctx.Done()
				return nil, ctx.Err()
			}
		})
		calls := client(t, b, b, LaneDecide)
		last := <-attempts
		for _, pause := range []time.Duration{10, 20, 40} {
			at := <-attempts
			if got, want := at.Sub(last), 5*time.Second+pause*time.Millisecond; got != want {
				t.Errorf("the next attempt came after %s, want %s", got, want)
			}
			last = at
		}
		calls.Close()
	})
}

// If a call's timer fires while its reply is being handled, the call completes only once and does
// not return to the pool.
func TestTimerRaces(t *testing.T) {
	a, b := startNode(t), newDialer(t)
	dialed, _ := pair(t, b, a, a.listen(t, LaneDecide))
	cfg := DefaultClientConfig()
	l := newClientConn(dialed, &cfg)
	finished := 0
	for id := range uint32(20) {
		if err := l.start(frame{}, time.Hour, func([]byte, error) { finished++ }); err != nil {
			t.Fatal(err)
		}
		c := l.pending[id+1]
		// Make handleReply see a timeout timer that has fired: its own Stop now returns false.
		c.timer.Stop()
		l.handleReply(frame{id: id + 1, kind: answerReply})
		c.expire()
		if again := l.calls.Get(); again != nil {
			t.Fatal("a call whose timer has fired was reused")
		}
	}
	if finished != 20 {
		t.Errorf("20 calls finished %d times", finished)
	}
}

// Client.Close fails the pending calls and all later calls.
func TestClientClose(t *testing.T) {
	srv, calls := connect(t)
	waiting := calls.begin(t, kindLater, "x", testTimeout)
	next(t, srv.received)
	calls.Close()
	if err := next(t, waiting); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("the call in flight: %v", err)
	}
	if _, err := calls.Call(t.Context(), kindEcho, nil); !errors.Is(err, ErrNotDone) || !errors.Is(err, ErrClosed) {
		t.Errorf("Call: %v", err)
	}
	if err := calls.Start(kindEcho, nil, time.Second, nil); !errors.Is(err, ErrNotDone) || !errors.Is(err, ErrClosed) {
		t.Errorf("Start: %v", err)
	}
	calls.Close()
}

// Canceling the context makes a waiting Call return ErrOutcomeUnknown.
func TestCallCanceled(t *testing.T) {
	srv, calls := connect(t)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		next(t, srv.received)
		cancel()
	}()
	if _, err := calls.Call(ctx, kindLater, nil); !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
