package buckets_test

import (
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

func TestRefundReportsTheCurrentLimit(t *testing.T) {
	c := memcluster.NewPair(t, policy.OnErrorError)
	for owner := range 2 {
		client := memcluster.KeyOn(owner, "client")
		c.Nodes[0].MustSend(pro+" LIMIT 1000", "RL.CHECK "+client+" TIER pro COST 1200", pro+" LIMIT 5000")
		c.Expect(0, "RL.REFUND "+client+" 100 POLICY pro", "[100 4400]")
		c.Expect(0, "RL.REFUND "+client+" 1100 POLICY pro", "[1100 5500]")
	}
}
