package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// The callback of a forwarded request may forward another one while Close waits
// for it. Nodes and gateways share this code.
func TestCloseWithRunningCallback(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		m := newMember(t, "n1").start(bootstrapAlone).ready()
		other := newMember(t, "n2").start(join(m)).ready()
		p, err := m.peer(other.ID())
		if err != nil {
			t.Fatal(err)
		}
		running, locked := make(chan struct{}), make(chan bool, 1)
		callback := func([]byte, error) {
			close(running)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			closing := false
			for ; !closing && ctx.Err() == nil; background.Sleep(ctx, pollEvery) {
				// Check that Close leaves m.mu free: a callback needs it to forward a request.
				if m.mu.TryLock() {
					closing = len(m.peers) == 0
					m.mu.Unlock()
				}
			}
			locked <- closing
		}
		eventually(t, "a connection", func() bool { return p.control.Start(callWrite, nil, time.Hour, callback) == nil })
		<-running
		m.close()
		if !<-locked {
			t.Error("Close holds the lock of the peers while it waits for a callback")
		}
	})
}

func TestFinishWithPausedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &replicator{n: &Node{forwarder: forwarder{multiplier: 10}}, finishing: make(chan struct{}), ended: make(chan struct{})}
		r.stop = func() { close(r.ended) }
		start := time.Now()
		r.finish()
		if waited := time.Since(start); waited != time.Second {
			t.Errorf("waited %s of simulated time, want 1s", waited)
		}
	})
}
