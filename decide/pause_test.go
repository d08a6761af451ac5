package decide_test

import (
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

func TestPauseBypassesTheDenialCache(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	key := memcluster.KeyOn(1, "k")
	call := "RL.ALLOW " + key + " 1 1s"
	pair.Expect(0, call, "[1 ")
	pair.Expect(0, call, "[0 1 0 1000 ")
	pair.Expect(0, call+" PAUSE 30s", "[0 1 0 31000 31000]")
	pair.Expect(0, call, "[0 1 0 31000 31000]")
	for _, n := range pair.Nodes {
		d, err := n.Pause(t.Context(), []byte(key), limit.Spec{Limit: 1, Window: second}, 40*second)
		if err != nil || d.WaitMS != 41000 {
			t.Errorf("got %+v, %v", d, err)
		}
	}
}

func TestPauseHasNoFallback(t *testing.T) {
	call := "RL.ALLOW " + memcluster.KeyOn(1, "k") + " 10 1s PAUSE 30s"
	for _, mode := range []policy.OnError{policy.OnErrorOpen, policy.OnErrorClosed, policy.OnErrorLocal} {
		pair := memcluster.NewPair(t, mode)
		pair.Down[1] = decide.ErrNotExecuted
		pair.Expect(0, call, "(error) TRYAGAIN")
		pair.Down[1] = memcluster.ErrTimedOut
		pair.Expect(0, call, "(error) ERR outcome unknown")
		pair.Nodes[1].Ownership.NoLease = true
		pair.Expect(1, call, "(error) ERR outcome unknown")
	}
}

func TestFallbackObeysAPause(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	key := memcluster.KeyOn(1, "k")
	call := "RL.ALLOW " + key + " 10 1s"
	pair.Expect(0, call+" PAUSE 30s", "[0 ")
	pair.Down[1] = memcluster.ErrTimedOut
	pair.Expect(0, call+" PAUSE 30s", "(error)")
	pair.Advance(10 * second)
	pair.Expect(0, call, "[0 10 0 20100 ")

	pair.Down[1] = nil
	pair.Nodes[0].Send(call+" PAUSE 30s", "RL.RESET "+key)
	pair.Down[1] = decide.ErrNotExecuted
	pair.Expect(0, call, "[1 ")
}

func TestOwnerDoesNotKnowPause(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorOpen)
	pair.BeforeExecute = func(request []byte) []byte { return append([]byte{99}, request[1:]...) }
	pair.Expect(0, "RL.ALLOW "+memcluster.KeyOn(1, "k")+" 10 1s PAUSE 30s",
		"(error) TRYAGAIN the key's owner is unavailable: this node does not know the forwarded operation 99: upgrade")
}

// The time until a paused bucket is full says nothing about its available units.
func TestPauseThatKeepsUnits(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorLocal)
	call := "RL.ALLOW " + memcluster.KeyOn(1, "k") + " 1000 1d"
	pair.Expect(0, call+" PAUSE 0", "[1 1000 999 0 ")
	pair.Expect(0, call+" PAUSE 29.9999", "[0 1000 0 30000 60000]")
	for range 2 { // the second time from the denial cache
		pair.Expect(0, call, "[0 1000 0 30000 60000]")
		pair.Expect(0, call+" COST 500", "[0 1000 0 30000 60000]")
	}
	pair.Down[1] = memcluster.ErrTimedOut
	pair.Advance(10 * second)
	pair.Expect(0, call, "[0 1000 0 20000 ")
	pair.Advance(20 * second)
	pair.Expect(0, call, "[1 ")
}
