package server_test

import (
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/resp/server"
)

// TestLoops reruns all tests of this package on event loops, in a subprocess.
func TestLoops(t *testing.T) {
	if *loops > 0 || runtime.GOOS != "linux" {
		t.Skip("already running on event loops, or not on Linux")
	}
	run := exec.CommandContext(t.Context(), os.Args[0], "-loops=2")
	if out, err := run.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// onLoop configures a single event loop, which all connections share.
func onLoop(c *server.Config) { c.Loops = 1 }

// A blocked command does not block other connections on the same event loop.
func TestLoopSurvivesBlockedCommand(t *testing.T) {
	f := start(t, onLoop)
	other := f.dial(t)
	other.roundTrip(ping, "+PONG\r\n")
	for range 3 {
		slow := f.dial(t)
		slow.send("BLOCK\r\nPING\r\n")
		<-f.handler.held
		other.roundTrip(ping, "+PONG\r\n")
		f.handler.unblock <- struct{}{}
		slow.expect("+OK\r\n+PONG\r\n")
		slow.roundTrip(ping, "+PONG\r\n")
	}
}

// A client that stops reading does not block its event loop, and gets all replies when it resumes.
func TestLoopPartialWrite(t *testing.T) {
	f := start(t, onLoop)
	other, notReading := f.dial(t), f.dial(t)
	const replies, size = 100, "200000"
	// Ignore a write error: reading the replies below would then fail the test.
	go func() { _, _ = io.WriteString(notReading, strings.Repeat("BIG "+size+"\r\n", replies)) }()
	notReading.expect("$" + size + "\r\n")
	for range 100 {
		other.roundTrip(ping, "+PONG\r\n")
	}
	rest := strings.Repeat("x", 200000) + "\r\n"
	notReading.expect(rest)
	for range replies - 1 {
		notReading.expect("$" + size + "\r\n" + rest)
	}
	notReading.roundTrip(ping, "+PONG\r\n")
}

// A client that sends continuously does not starve other clients on its event loop.
func TestLoopFair(t *testing.T) {
	f := start(t, onLoop)
	greedy, other := f.dial(t), f.dial(t)
	go func() { _, _ = io.Copy(io.Discard, greedy.r) }() // discards replies until the connection closes
	done := make(chan struct{})
	go func() {
		defer close(done)
		many := pings(10_000)
		for {
			if _, err := io.WriteString(greedy, many); err != nil {
				return
			}
		}
	}()
	for range 1000 {
		other.roundTrip(ping, "+PONG\r\n")
	}
	greedy.Close()
	<-done
}

// One poll reports two connections, and the first blocks in a command. The goroutine that takes
// over the event loop must still serve the second, which has become writable.
func TestHandOffKeepsReadyConnections(t *testing.T) {
	withFakeTime(t, func(t *testing.T, f *fixture, ln *pipes) {
		first, second, notReading := ln.dial(t), ln.dial(t), ln.dial(t)
		for _, p := range []*peer{first, second, notReading} {
			p.roundTrip(ping, "+PONG\r\n")
		}
		notReading.send(ping)
		<-time.After(time.Second) // lets the server block on writing the unread reply
		first.send("BLOCK\r\n")
		<-f.handler.held
		second.send("BLOCK\r\n")
		notReading.expect("+PONG\r\n")
		// Wait until the second client's BLOCK runs. Its socket and that of notReading both became
		// ready before the next poll, so one poll reported them together.
		<-f.handler.held
		notReading.roundTrip(ping, "+PONG\r\n")
		for _, p := range []*peer{first, second} {
			f.handler.unblock <- struct{}{}
			p.expect("+OK\r\n")
		}
	}, onLoop)
}

// The loop reads from three connections at once, and the first blocks in its command. The others get
// their replies meanwhile.
func TestHandOffKeepsInputThatWasReadAhead(t *testing.T) {
	withFakeTime(t, func(t *testing.T, f *fixture, ln *pipes) {
		peers := make([]*peer, 4)
		for i := range peers {
			peers[i] = ln.dial(t)
			peers[i].roundTrip(ping, "+PONG\r\n")
		}
		peers[0].send("BLOCK\r\n") // delays the next poll
		<-f.handler.held
		peers[1].send("*2\r\n$5\r\nBLOCK\r\n$1\r\nk\r\n")
		peers[2].send("*2\r\n$3\r\nBIG\r\n$1\r\n2\r\n")
		peers[3].send("*2\r\n$3\r\nBIG\r\n$1\r\n3\r\n")
		peers[2].expect("$2\r\nxx\r\n")
		peers[3].expect("$3\r\nxxx\r\n")
		if got := f.handler.foreseen.Load(); got != 3 {
			t.Errorf("%d keys were preloaded together", got)
		}
		for _, p := range peers[:2] {
			f.handler.unblock <- struct{}{}
			p.expect("+OK\r\n")
			p.roundTrip(ping, "+PONG\r\n")
		}
	}, onLoop)
}

// Connections on an event loop wait for deferred replies without goroutines. Commands that arrive
// meanwhile run afterwards.
func TestSuspended(t *testing.T) {
	withFakeTime(t, func(t *testing.T, f *fixture, ln *pipes) {
		peers := make([]*peer, 40)
		for i := range peers {
			peers[i] = ln.dial(t)
			peers[i].roundTrip(ping, "+PONG\r\n")
		}
		for _, p := range peers {
			p.hold(f)
			p.send(ping)
		}
		synctest.Wait()
		if n := connGoroutines(); n > 0 {
			t.Errorf("%d waiting connections use %d goroutines", len(peers), n)
		}
		f.handler.release()
		for _, p := range peers {
			p.expect(held + "+PONG\r\n")
		}
	}, onLoop)
}

// connGoroutines returns the number of goroutines that are serving a connection. It reads their
// stacks, because runtime.NumGoroutine may count exited goroutines during a garbage collection.
func connGoroutines() (n int) {
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range strings.SplitSeq(string(stacks), "\n\n") {
		if strings.Contains(stack, "server.(*conn).") {
			n++
		}
	}
	return n
}
