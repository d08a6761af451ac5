package bus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/polled"
)

// TestLoops reruns all tests of this package in a subprocess, in which event loops serve LaneDecide.
func TestLoops(t *testing.T) {
	if *loops {
		t.Skip("already running on event loops")
	}
	if out, err := exec.CommandContext(t.Context(), os.Args[0], "-loops").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// spySocket counts the writes to a socket. Its loop seems asleep, unless tasks is set.
type spySocket struct {
	polled.Socket

	tasks  chan func() // receives the arguments of Later
	writes *atomic.Int64
}

func (s spySocket) Write(b []byte) (int, error) {
	s.writes.Add(1)
	return s.Socket.Write(b)
}

func (s spySocket) Later(task func()) bool {
	if s.tasks != nil {
		s.tasks <- task
	}
	return s.tasks != nil
}

// onLoop returns an option that gives a node an event loop, whose sockets are copies of spy.
func onLoop(t *testing.T, spy spySocket) func(*Config) {
	t.Helper()
	host := newLoopHost(t)
	if spy.writes == nil {
		spy.writes = new(atomic.Int64)
	}
	return func(c *Config) {
		c.Adopt = func(nc net.Conn) polled.Socket {
			s := spy
			if s.Socket = host.Adopt(nc); s.Socket == nil {
				return nil
			}
			return s
		}
	}
}

// If the loop sleeps, Start has written the call when it returns. Other lanes never move to the loop.
func TestCallerWritesWhileLoopSleeps(t *testing.T) {
	var writes atomic.Int64
	a, b := startNode(t), newDialer(t, onLoop(t, spySocket{writes: &writes}))
	for _, c := range []struct {
		lane   Lane
		writes int64
	}{{LaneLease, 0}, {LaneDecide, 1}} {
		a.serveCalls(t, c.lane)
		calls := client(t, b, a, c.lane)
		next(t, calls.up)
		result := calls.begin(t, kindEcho, "x", testTimeout)
		if got := writes.Load(); got != c.writes {
			t.Errorf("lane %s: %d writes when Start returned, want %d", c.lane, got, c.writes)
		}
		if err := next(t, result); err != nil {
			t.Error(err)
		}
	}
}

// Calls that begin while the loop is serving share one write.
func TestAwakeLoopWritesOnce(t *testing.T) {
	var writes atomic.Int64
	tasks := make(chan func(), 100)
	a, b := startNode(t), newDialer(t, onLoop(t, spySocket{writes: &writes, tasks: tasks}))
	srv := a.serveCalls(t, LaneDecide)
	calls := client(t, b, a, LaneDecide)
	next(t, calls.up)
	const followers = 20
	for range followers {
		if err := calls.post([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if len(tasks) != 1 || writes.Load() != 0 {
		t.Fatalf("the loop has %d tasks after %d writes", len(tasks), writes.Load())
	}
	(<-tasks)()
	for range followers {
		next(t, srv.received)
	}
	if got := writes.Load(); got != 1 {
		t.Errorf("%d calls took %d writes", followers, got)
	}
}

// post starts a call whose outcome does not matter.
func (c *caller) post(payload []byte) error {
	return c.Start(kindLater, payload, time.Hour, func([]byte, error) {})
}

// fillSocket starts calls of 64 KiB, numbered from 0, until the queue is full, and returns their number.
func fillSocket(t *testing.T, calls *caller) (sent int) {
	t.Helper()
	for ; ; sent++ {
		if err := calls.post(numbered(sent)); err != nil {
			if !errors.Is(err, errQueueFull) {
				t.Fatalf("after %d calls: %v", sent, err)
			}
			return sent
		}
	}
}

func numbered(i int) []byte { return bytes.Repeat([]byte(strconv.Itoa(1000+i)), 16<<10) }

// connectToSilentPeer returns a client on an event loop, and the other end of its connection.
func connectToSilentPeer(t *testing.T, writeTimeout time.Duration, change ...func(*Config)) (*caller, *Conn) {
	t.Helper()
	a, b := startNode(t), newDialer(t, append(change, onLoop(t, spySocket{}))...)
	l := a.listen(t, LaneDecide)
	calls := client(t, b, a, LaneDecide, func(c *ClientConfig) { c.Limits.WriteTimeout = writeTimeout })
	peer, err := l.AcceptConn()
	if err != nil {
		t.Fatal(err)
	}
	next(t, calls.up)
	return calls, peer
}

// A full socket blocks no caller, and a peer that reads again gets every frame, in order.
func TestFullSocketOnLoop(t *testing.T) {
	calls, peer := connectToSilentPeer(t, time.Hour)
	sent := fillSocket(t, calls)
	frames := newFrameReader(peer, 1<<20)
	for i := range sent {
		if f, err := frames.next(); err != nil || !bytes.Equal(f.payload, numbered(i)) {
			t.Fatalf("frame %d of %d: %d bytes, %v", i, sent, len(f.payload), err)
		}
	}
}

// smallSendBuffer is an option that keeps the kernel from growing the send buffers of a node's connections.
func smallSendBuffer(c *Config) {
	c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		nc, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return nc, nc.(*net.TCPConn).SetWriteBuffer(4 << 10)
	}
}

// Close does not wait for the write timeout. A call that was still queued was not executed.
func TestCloseWithFullSocketOnLoop(t *testing.T) {
	calls, _ := connectToSilentPeer(t, time.Hour, smallSendBuffer)
	// This frame never fits into the sockets, so the next one stays in the queue.
	if err := calls.post(make([]byte, DefaultCallLimits().MaxFrame)); err != nil {
		t.Fatal(err)
	}
	queued := calls.begin(t, kindEcho, "", time.Hour)
	calls.Close()
	if err := next(t, queued); !errors.Is(err, ErrNotDone) {
		t.Errorf("got %v", err)
	}
}

func TestWriteTimeoutOnLoop(t *testing.T) {
	calls, _ := connectToSilentPeer(t, time.Millisecond)
	for i := 0; ; i++ {
		if err := calls.post(numbered(i)); err != nil && !errors.Is(err, errQueueFull) {
			break
		}
	}
	if err := next(t, calls.down); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

// A handler that blocks delays only its own connection, whose later calls keep their order.
func TestBlockedHandlerOnLoop(t *testing.T) {
	a, b := startNode(t, onLoop(t, spySocket{})), newDialer(t)
	handled, unblock := make(chan string, 10), make(chan struct{})
	a.serveCalls(t, LaneDecide, func(c *ServeConfig) {
		c.Handler = func(_ *Conn, kind byte, payload []byte, reply Reply) {
			if handled <- string(payload); kind == kindLater {
				<-unblock
			}
			reply.Send(payload)
		}
	})
	slow, other := client(t, b, a, LaneDecide), client(t, b, a, LaneDecide)
	slow.expect(t, kindEcho, "first")
	blocked := slow.begin(t, kindLater, "blocked", testTimeout)
	order := next(t, handled) + " " + next(t, handled)
	behind := slow.begin(t, kindEcho, "behind", testTimeout)
	other.expect(t, kindEcho, "other")
	close(unblock)
	if err := errors.Join(next(t, blocked), next(t, behind)); err != nil {
		t.Error(err)
	}
	if order += " " + next(t, handled) + " " + next(t, handled); order != "first blocked other behind" {
		t.Errorf("handled: %s", order)
	}
	slow.expect(t, kindEcho, "the loop polls the connection again")
}

// A stopping node still forwards after its RESP server has ended. A new connection then gets goroutines.
func TestConnectionOutlastsLoopHost(t *testing.T) {
	host := newLoopHost(t)
	a, b := startNode(t), newDialer(t, func(c *Config) { c.Adopt = host.Adopt })
	srv := a.serveCalls(t, LaneDecide)
	early := client(t, b, a, LaneDecide)
	early.expect(t, kindEcho, "before")
	if err := host.Shutdown(context.Background()); err != nil {
		t.Fatal(err)
	}
	late := client(t, b, a, LaneDecide)
	for calls, onLoop := range map[*caller]bool{early: true, late: false} {
		calls.expect(t, kindEcho, "after")
		if got := calls.state.Load().conn.conn.socket != nil; got != onLoop {
			t.Errorf("on a loop: %t, want %t", got, onLoop)
		}
		calls.Close()
		if err := next(t, srv.ended); !errors.Is(err, io.EOF) {
			t.Errorf("the server saw %v", err)
		}
	}
}
