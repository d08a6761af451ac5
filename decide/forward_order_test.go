package decide_test

import (
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// gainingOwner simulates slots that move to this node. It starts with the even or the odd slots.
// For any other slot, Serve reports false on the first call and true afterwards.
type gainingOwner struct {
	decide.Ownership
	seen map[uint16]bool
}

func (o gainingOwner) Serve(slot uint16) (version uint64, ok bool) {
	before := o.seen[slot]
	o.seen[slot] = true
	version, ok = o.Ownership.Serve(slot)
	return version, ok || before
}

func (gainingOwner) Holds(uint16, uint64) bool { return true }

// Once a pipeline has forwarded a request for a slot, it forwards the later ones too, even if this
// node has gained the slot meanwhile. That keeps them in order.
func TestSlotArrivesInPipeline(t *testing.T) {
	for first, want := range map[string]string{
		"RL.ALLOW " + memcluster.KeyOn(1, "k") + " 10 1h COST 3": "[1 10 7 0 1080000]\n[3 10]\n[1 10 9 0 360000]\n",
		"RL.CHECK " + memcluster.KeyOn(1, "k") + " COST 3":       "[1 10 7 0 1080000 \"ten\" 1 10 3600000 0]\n[3 10]\n[1 10 9 0 360000 \"ten\" 1 10 3600000 0]\n",
	} {
		pair := memcluster.NewPair(t, policy.OnErrorLocal, func(i int, cfg *memcluster.Config) {
			if i == 0 {
				cfg.Ownership = gainingOwner{cfg.Ownership, map[uint16]bool{}}
			}
		})
		pair.Nodes[0].MustSend("RL.POLICY.SET ten LIMIT 10 WINDOW 1h")
		refund, again := "RL.REFUND "+memcluster.KeyOn(1, "k")+" 3", "RL.ALLOW "+memcluster.KeyOn(1, "k")+" 10 1h"
		if first[:8] == "RL.CHECK" {
			refund, again = refund+" POLICY ten", "RL.CHECK "+memcluster.KeyOn(1, "k")
		}
		if got := pair.Nodes[0].Send(first, refund, again); got != want || pair.Forwarded.Load() != 3 {
			t.Errorf("pipeline starting with %s: got %s with %d forwarded requests", first, got, pair.Forwarded.Load())
		}
		// After the pipeline has ended, node 0 decides locally for the slot that it gained.
		if pair.Expect(0, again, "[1 10 "); pair.Forwarded.Load() != 3 {
			t.Errorf("%s was forwarded, want a local decision", again)
		}
	}
}

// leavingOwner loses its slots as soon as a request is forwarded.
type leavingOwner struct {
	decide.Ownership
	pair *memcluster.Cluster
}

func (o leavingOwner) Holds(uint16, uint64) bool { return o.pair.Forwarded.Load() == 0 }

// Before a pipeline waits for a slot that is moving to another node, it sends the replies to its
// earlier commands. Otherwise this node could lose those commands' slots during the wait, and would
// have to replace their replies with fallback decisions.
func TestRepliesAreSentBeforeHandoverWait(t *testing.T) {
	here, moves := "RL.ALLOW "+memcluster.KeyOn(0, "k")+" 10 1h", "RL.ALLOW "+memcluster.KeyOn(1, "k")+" 10 1h"
	for _, test := range []struct{ pipeline, want string }{
		{here + "\r\n" + here + "\r\n" + moves, "[1 10 9 0 360000]\n[1 10 8 0 720000]\n[1 10 9 0 360000]\n"},
		{"MULTI\r\n" + here + "\r\n" + moves + "\r\n" + moves + "\r\nEXEC", "OK\nQUEUED\nQUEUED\nQUEUED\n[[1 10 9 0 360000] [1 10 9 0 360000] [1 10 8 0 720000]]\n"},
	} {
		var owner leavingOwner
		pair := memcluster.NewPair(t, policy.OnErrorClosed, func(i int, cfg *memcluster.Config) {
			cfg.Forwarding.InHandover = func(slot uint16) bool { return slot%2 == 1 }
			if i == 0 {
				owner.Ownership, cfg.Ownership = cfg.Ownership, &owner
			}
		})
		owner.pair = pair
		if got := pair.Nodes[0].Send(test.pipeline); got != test.want {
			t.Errorf("%s: %s", test.pipeline, got)
		}
	}
}
