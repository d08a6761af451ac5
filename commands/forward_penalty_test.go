package commands_test

import (
	"errors"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/policy"
)

// A node that does not own a client shows its penalty, ends it, and deletes its cached denial.
func TestReleaseThroughAnotherNode(t *testing.T) {
	pair := newStorePair(t, policy.OnErrorError)
	client := keyOf(1, "client")
	pair.nodes[0].mustSet(t, "RL.POLICY.SET all LIMIT 5 WINDOW 1h", "RL.POLICY.SET gold LIMIT 1 WINDOW 1s TIER gold SCOPE gold PENALTY 1m")
	check, reset := "RL.CHECK "+client+" TIER gold", "RL.RESET "+client+" POLICY *"
	pair.expect(0, check, "[1 ")
	pair.expect(0, check, "[0 1 0 60000 ")
	for _, w := range pair.nodes {
		w.advance(10e9)
	}
	pair.expect(0, "RL.INSPECT "+client+" POLICY gold", `["policy" "gold"`)
	pair.expect(0, check, "[0 1 0 50000 ")
	pair.expect(0, reset, "2\n")
	pair.expect(0, check, "[1 ")

	pair.down[1] = commands.ErrNotAsked
	pair.expect(0, reset, "(error) TRYAGAIN")
	pair.down[1] = errors.New("no answer")
	pair.expect(0, reset, "(error) ERR outcome unknown: the client's owner did not confirm the reset")
	pair.down[1], pair.afterForward = nil, func() { pair.down[1] = commands.ErrNotAsked }
	pair.expect(0, reset, "(error) ERR outcome unknown: the client's owner did not confirm 1 of 2 buckets, and the others were reset")
}
