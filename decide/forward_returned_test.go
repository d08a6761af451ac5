package decide_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// unitReturn is a request for a bucket of 10 units on node 1, and a command that returns the units
// which that request has reserved under the ID a.
type unitReturn struct{ request, command string }

func unitReturns() []unitReturn {
	key := memcluster.KeyOn(1, "k")
	allow, check := "RL.ALLOW "+key+" 10 1h", "RL.CHECK "+key
	all := []unitReturn{
		{allow, "RL.REFUND " + key + " 5"},
		{allow, "RL.RESET " + key},
		{allow, "DEL " + key + " " + memcluster.KeyOn(0, "other")},
		{check, "RL.REFUND " + key + " 5 POLICY p"},
		{check, "RL.RESET " + key + " POLICY p"},
		{check, "RL.RESET " + key + " POLICY *"},
	}
	// With a tier, the check has a second bucket on node 0.
	for _, request := range []string{allow, check, check + " TIER " + memcluster.KeyOn(0, "tier")} {
		for _, settle := range []string{" COST 0 ID a END", " COST 4 ID a END", " COST 4 ID a"} {
			all = append(all, unitReturn{request, request + settle})
		}
	}
	return all
}

// reserved returns two nodes on which r.request has reserved all units.
func (r unitReturn) reserved(t *testing.T) *memcluster.Cluster {
	t.Helper()
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[0].MustSend("RL.POLICY.SET p LIMIT 10 WINDOW 1h", "RL.POLICY.SET tiers LIMIT 1000 WINDOW 1h SCOPE tiers PER tier")
	pair.Expect(0, r.request+" COST 10 ID a", "[1 10 0 ")
	return pair
}

// Once a node has answered a command that returns units, it repeats no earlier denial.
func TestReturnedUnitsEndCachedDenials(t *testing.T) {
	for _, r := range unitReturns() {
		// d is the request, and r the command. A space separates two pipelines.
		for _, order := range []string{"dr", "drd", "rd", "d r"} {
			t.Run(fmt.Sprint(r.command, "/", order), func(t *testing.T) {
				pair := r.reserved(t)
				lines := strings.NewReplacer("d", r.request+"\r\n", "r", r.command+"\r\n")
				for pipeline := range strings.FieldsSeq(order) {
					pair.Nodes[0].Send(strings.TrimSpace(lines.Replace(pipeline)))
				}
				pair.Expect(0, r.request, "[1 10 ")
			})
		}
	}
}

// A denial whose reply arrives after another client has returned units is not cached.
func TestOvertakenDenialIsNotCached(t *testing.T) {
	for _, r := range unitReturns() {
		t.Run(r.command, func(t *testing.T) {
			pair := r.reserved(t)
			pair.AfterExecute = func() {
				pair.AfterExecute = nil
				pair.Advance(millisecond)
				memcluster.Exchange(pair.Nodes[0].Connect(2), []byte(r.command+"\r\n"), pair.Now())
			}
			pair.Expect(0, r.request, "[0 10 0 ")
			pair.Expect(0, r.request, "[1 10 ")
		})
	}
}

// A command whose reply is lost may have returned units too.
func TestUnconfirmedReturnEndsCachedDenials(t *testing.T) {
	for _, r := range unitReturns() {
		t.Run(r.command, func(t *testing.T) {
			pair := r.reserved(t)
			pair.AfterExecute = func() { pair.Down[1] = errors.New("no answer") }
			pair.Nodes[0].Send(r.request, r.command)
			pair.AfterExecute, pair.Down[1] = nil, nil
			pair.Expect(1, r.command, "") // stands for the execution whose reply was lost
			pair.Expect(0, r.request, "[1 10 ")
		})
	}
}

// A shadow policy does not count a denial from before a settlement again.
func TestSettlementEndsCachedShadowDenial(t *testing.T) {
	pair := memcluster.NewPair(t, policy.OnErrorError)
	pair.Nodes[0].MustSend("RL.POLICY.SET tried LIMIT 10 WINDOW 1h MODE shadow")
	for _, options := range []string{" COST 10 ID a", "", " COST 0 ID a END", ""} {
		pair.Expect(0, "RL.CHECK "+memcluster.KeyOn(1, "k")+options, "[1 ")
	}
	if _, denied := shadowCounts(pair.Nodes[0], "tried"); denied != 1 {
		t.Errorf("the shadow policy counts %d denials, want 1", denied)
	}
}
