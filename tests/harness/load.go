package harness

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Load is a set of clients that repeat one command as fast as pace lets them.
type Load struct {
	t        *testing.T
	stop     chan struct{}
	end      func() // closes stop, and waits for the clients
	wait     sync.WaitGroup
	Begun    time.Time
	Allowed  atomic.Int64
	Answered atomic.Int64
	errs     sync.Map // error text to its count, an *atomic.Int64
	longest  atomic.Int64
}

// StartLoad spreads n clients over the nodes. If a node fails, its clients connect to
// the next one.
func StartLoad(t *testing.T, nodes []*Node, n int, command string) *Load {
	t.Helper()
	c := &Load{t: t, stop: make(chan struct{}), Begun: time.Now()}
	c.end = sync.OnceFunc(func() {
		close(c.stop)
		c.wait.Wait()
	})
	addrs := make([]string, len(nodes))
	for i, node := range nodes {
		addrs[i] = node.Addr
	}
	for i := range n {
		c.wait.Go(func() { c.run(addrs, i, command) })
	}
	t.Cleanup(c.end)
	return c
}

func (l *Load) run(addrs []string, i int, command string) {
	var conn *Client
	defer func() {
		if conn != nil {
			conn.Close()
		}
	}()
	for {
		select {
		case <-l.stop:
			return
		default:
			pace(l.t)
		}
		if conn == nil {
			var err error
			if conn, err = TryDial(l.t, addrs[i%len(addrs)], nil); err != nil {
				i++
				continue
			}
		}
		begun := time.Now()
		reply, err := conn.Try(command)
		if err != nil { // the node is gone
			conn.Close()
			conn = nil
			i++
			continue
		}
		l.longest.Store(max(l.longest.Load(), int64(time.Since(begun))))
		l.Answered.Add(1)
		switch {
		case strings.HasPrefix(reply, "[:1 "):
			l.Allowed.Add(1)
		case !strings.HasPrefix(reply, "[:0 "):
			n, _ := l.errs.LoadOrStore(reply, new(atomic.Int64))
			n.(*atomic.Int64).Add(1)
		}
	}
}

// After waits until the load has run for d.
func (l *Load) After(d time.Duration) { <-time.After(d - time.Since(l.Begun)) }

// Stop ends the load, and returns the number of allowed requests and the duration.
func (l *Load) Stop() (allowed int64, took time.Duration) {
	l.end()
	took = time.Since(l.Begun)
	l.t.Logf("%d of %d passed in %s, the slowest answer took %s", l.Allowed.Load(), l.Answered.Load(), took.Round(time.Millisecond), time.Duration(l.longest.Load()).Round(time.Millisecond))
	return l.Allowed.Load(), took
}

// ExpectNoErrors fails the test if a client received an error reply.
func (l *Load) ExpectNoErrors() {
	l.t.Helper()
	l.errs.Range(func(text, n any) bool {
		l.t.Errorf("%d times: %s", n.(*atomic.Int64).Load(), text)
		return true
	})
}
