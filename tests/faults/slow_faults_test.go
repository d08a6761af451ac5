package faults_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/memnet"
	"github.com/rlserver/rlserver/tests/harness"
)

// ailment makes a simulated node slow for the others, until cure is called. Clients reach it as before.
type ailment func(t *testing.T, n *harness.Node, others []*harness.Node) (cure func())

func delayBetween(t *testing.T, n *harness.Node, others []*harness.Node, delay time.Duration) {
	t.Helper()
	for _, other := range others {
		servertest.Network(t).Delay(n.IP, other.IP, delay)
		servertest.Network(t).Delay(other.IP, n.IP, delay)
	}
}

// delayed delays the node's data in each direction.
func delayed(delay time.Duration) ailment {
	return func(t *testing.T, n *harness.Node, others []*harness.Node) func() {
		t.Helper()
		delayBetween(t, n, others, delay)
		return func() { delayBetween(t, n, others, memnet.Latency) }
	}
}

// stalling holds the node's data back at the start of each period.
func stalling(stall, period time.Duration) ailment {
	const step = 10 * time.Millisecond
	return func(t *testing.T, n *harness.Node, others []*harness.Node) func() {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			for ctx.Err() == nil {
				for left := stall; left > 0; left -= step {
					delayBetween(t, n, others, left)
					background.Sleep(ctx, step)
				}
				delayBetween(t, n, others, memnet.Latency)
				background.Sleep(ctx, period-stall)
			}
		})
		return func() {
			cancel()
			running.Wait()
		}
	}
}

// firewalled closes the node's bus port for incoming connections.
func firewalled(t *testing.T, n *harness.Node, _ []*harness.Node) func() {
	t.Helper()
	return servertest.Network(t).ClosePort(n.Host + ":17379")
}

// judgedFor is how long after its cure a node can still be drained, because the leader judges by past seconds.
const judgedFor = 7 * time.Second

// sicken returns an event that gives one node of a whole cluster an ailment, until the links heal. The next event
// comes before, during or after the node's drain.
func (r *randomRun) sicken(what string, sick ailment) func() {
	return func() {
		r.healLinks()
		r.restartAll()
		r.awaitSurvey()
		n := pick(r.random, r.wanted())
		r.note("%s %s", n.Name, what)
		r.spoilLinks([]*harness.Node{n})
		cure := sick(r.t, n, append(r.Others(n), r.gateway))
		r.cure = sync.OnceFunc(func() {
			cure()
			r.judgedUntil = time.Now().Add(judgedFor)
		})
		<-time.After(12*time.Second + time.Duration(r.random.Int64N(int64(8*time.Second))))
	}
}
