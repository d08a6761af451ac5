package decide_test

import (
	"testing"

	"github.com/rlserver/rlserver/tests/memcluster"
)

func TestFallbackSharesTheOverage(t *testing.T) {
	o := newOutage(t)
	o.sender.MustSend("RL.POLICY.SET pro LIMIT 10 OVERAGE 30 ONERROR local"+daily,
		"RL.POLICY.SET scale TIER scale LIMIT 10 OVERAGE unlimited ONERROR local"+monthly)
	client := memcluster.KeyOn(1, "k")
	o.Expect(0, "RL.CHECK "+client+" COST 20", "[1 20 0 ")
	o.Expect(0, "RL.CHECK "+client, "[0 ")
	o.Expect(0, "RL.CHECK "+client+" TIER scale COST 1000000", "[1 ")
	o.end(t, "charged 1000020")
	for _, r := range o.received {
		if r.Spec.Limit != 10 || r.Spec.Overage() == 0 {
			t.Errorf("the owner got %+v", r)
		}
	}
}

func TestListTellsPlansApartByTheirOverage(t *testing.T) {
	c := usageCluster(t,
		"RL.POLICY.SET capped TIER capped BUCKET b LIMIT 10"+daily,
		"RL.POLICY.SET metered TIER metered BUCKET b LIMIT 10 OVERAGE 5"+daily,
		"RL.CHECK capped TIER capped",
		"RL.CHECK metered TIER metered")
	listed := 0
	for from := ""; listed == 0 || from != ""; {
		page, err := c.Nodes[0].ListUsage(t.Context(), "b", from)
		if err != nil || page.Next == "" && listed+len(page.Usage) != 2 {
			t.Fatalf("got %+v, %v", page, err)
		}
		for _, u := range page.Usage {
			if listed++; u.Policy != u.Client {
				t.Errorf("got %+v", u)
			}
		}
		from = page.Next
	}
}
