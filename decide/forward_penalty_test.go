package decide_test

import (
	"errors"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// A node that does not own a client shows its penalty, ends it, and deletes its cached denial.
func TestReleaseThroughAnotherNode(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	client := memcluster.KeyOn(1, "client")
	pair.Nodes[0].MustSend("RL.POLICY.SET all LIMIT 5 WINDOW 1h", "RL.POLICY.SET gold LIMIT 1 WINDOW 1s TIER gold SCOPE gold PENALTY 1m")
	check, reset := "RL.CHECK "+client+" TIER gold", "RL.RESET "+client+" POLICY *"
	pair.Expect(0, check, "[1 ")
	pair.Expect(0, check, "[0 1 0 60000 ")
	pair.Advance(10 * second)
	pair.Expect(0, "RL.INSPECT "+client+" POLICY gold", `["policy" "gold"`)
	pair.Expect(0, check, "[0 1 0 50000 ")
	pair.Expect(0, reset, "2\n")
	pair.Expect(0, check, "[1 ")

	pair.Down[1] = decide.ErrNotExecuted
	pair.Expect(0, reset, "(error) TRYAGAIN")
	pair.Down[1] = errors.New("no answer")
	pair.Expect(0, reset, "(error) ERR outcome unknown: the client's owner did not confirm the reset")
	pair.Down[1] = nil
	pair.BeforeExecute = func(request []byte) []byte {
		if request[0] == owner.AppendRequest(nil, &owner.Reset{})[0] {
			pair.Down[1] = decide.ErrNotExecuted // for the later requests
		}
		return request
	}
	pair.Expect(0, reset, "(error) ERR outcome unknown: the client's owner did not confirm 1 of 2 buckets, and the others were reset")
}
