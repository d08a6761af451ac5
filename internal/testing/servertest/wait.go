package servertest

import (
	"math"
	"net"
	"testing"
	"time"
)

// Eventually polls a condition until it is true, and fails the test after 30 seconds (Timeout).
func Eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	Within(t, Timeout, what, is)
}

// Within polls a condition until it is true, and returns how long that took. It fails the test if
// the condition is still false after bound. what describes the condition in the failure message.
func Within(t *testing.T, bound time.Duration, what string, is func() bool) time.Duration {
	t.Helper()
	begun := time.Now()
	deadline, tick := time.After(bound), time.NewTicker(10*time.Millisecond)
	defer tick.Stop()
	for !is() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("not within %s: %s", bound, what)
		}
	}
	return time.Since(begun)
}

// Always polls a condition for the given duration, and fails the test if it is ever false.
func Always(t *testing.T, long time.Duration, what string, is func() bool) {
	t.Helper()
	over, tick := time.After(long), time.NewTicker(50*time.Millisecond)
	defer tick.Stop()
	for {
		if !is() {
			t.Fatalf("not always: %s", what)
		}
		select {
		case <-tick.C:
		case <-over:
			return
		}
	}
}

// AwaitListener waits until a program accepts connections on addr. Its start may be slow, so the test fails only
// when exited is closed, or at its deadline.
func AwaitListener(t *testing.T, addr string, exited <-chan struct{}) {
	t.Helper()
	Within(t, untilDeadline(t), "a listener on "+addr, func() bool {
		select {
		case <-exited:
			t.Fatalf("the program has exited, and does not listen on %s", addr)
		default:
		}
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

// untilDeadline returns most of the time that go test -timeout leaves. In the rest, a test can report its failure.
func untilDeadline(t *testing.T) time.Duration {
	t.Helper()
	deadline, ok := t.Deadline()
	if !ok {
		return math.MaxInt64
	}
	return time.Until(deadline) / 10 * 9
}

// Timeout is how long a test waits for an event that should happen at once, before it fails.
const Timeout = 30 * time.Second
