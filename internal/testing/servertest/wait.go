package servertest

import (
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

// Timeout is how long a test waits for an event that should happen at once, before it fails.
const Timeout = 30 * time.Second
