package harness

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// PolicyWriter is a client that sets one policy after another and records the results.
type PolicyWriter struct {
	node      *Node
	Quit      chan struct{}
	Done      chan struct{} // closed when the other fields may be read
	Committed map[string]int
	Count     atomic.Int64 // number of committed writes; may be read at any time
	failed    int
	slowest   time.Duration
	Wrong     string // an answer that is neither success nor a documented error
	next      int
}

// StartWriter sets policies through a node until Stop is called or Quit is closed.
func StartWriter(t *testing.T, n *Node) *PolicyWriter {
	t.Helper()
	return StartWriterAt(t, n, 0)
}

// StartWriterAt is like StartWriter, but numbers the policies from next+1.
func StartWriterAt(t *testing.T, n *Node, next int) *PolicyWriter {
	t.Helper()
	w := &PolicyWriter{node: n, Quit: make(chan struct{}), Done: make(chan struct{}), Committed: map[string]int{}, next: next}
	c := Dial(t, n.Addr, nil)
	if err := c.SetDeadline(time.Now().Add(2 * servertest.Timeout)); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(w.Done)
		for {
			select {
			case <-w.Quit:
				return
			default:
				w.write(c)
				pace(t)
			}
			if w.Wrong != "" {
				return
			}
		}
	}()
	t.Cleanup(func() {
		c.Close()
		<-w.Done
	})
	return w
}

func (w *PolicyWriter) write(c *Client) {
	w.next++
	name := fmt.Sprintf("w%d", w.next)
	begun := time.Now()
	reply, err := c.Try(fmt.Sprintf("RL.POLICY.SET %s LIMIT %d WINDOW 1s CLIENT %s", name, w.next, name))
	w.slowest = max(w.slowest, time.Since(begun))
	switch {
	case err != nil:
		w.Wrong = err.Error()
	case strings.HasPrefix(reply, ":"):
		w.Committed[name] = w.next
		w.Count.Add(1)
	case IsDocumentedWriteError(reply):
		w.failed++
	default:
		w.Wrong = reply
	}
}

// IsDocumentedWriteError reports whether a reply is one of the two errors that a write
// may get: not executed (TRYAGAIN) or outcome unknown.
func IsDocumentedWriteError(reply string) bool {
	return strings.HasPrefix(reply, "-TRYAGAIN ") && strings.Contains(reply, "nothing was changed") ||
		strings.HasPrefix(reply, "-ERR ") && strings.Contains(reply, "outcome unknown")
}

// Stop ends the writer. It fails the test after a connection error or an undocumented reply, if a
// write took longer than 3 seconds (WriteBound), or if no write succeeded.
func (w *PolicyWriter) Stop(t *testing.T) {
	t.Helper()
	close(w.Quit)
	<-w.Done
	t.Logf("%d writes were made through %s, %d failed, the slowest took %s", len(w.Committed), w.node.Name, w.failed, w.slowest)
	if w.Wrong != "" {
		t.Fatalf("through %s: %s", w.node.Name, w.Wrong)
	}
	if w.slowest > WriteBound {
		t.Errorf("a write took %s", w.slowest)
	}
	if len(w.Committed) == 0 {
		t.Error("no write was made")
	}
}
