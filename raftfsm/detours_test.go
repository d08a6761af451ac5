package raftfsm

import (
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func TestGoldenDetours(t *testing.T) {
	m := newMachine(t)
	month := rule(t, "p", `"limit": 5, "window": "1mo", "algo": "fixed-window"`)
	m.must(PolicySet{Rule: month})
	m.must(recordsOf(policy.RecordChange{Name: "acme", Anchor: new("2001-01-15")}))
	m.must(byAda(recordsOf(policy.RecordChange{Name: "acme", Delete: true})))
	m.must(byAda(PolicySet{Rule: rule(t, "p", `"limit": 5, "window": "1m"`)}))
	c, _ := m.reverse(2)
	m.must(byAda(c))

	v := checkGoldenSnapshot(t, m, "detours")
	key := month.Bucket(nil, &policy.Request{Client: []byte("acme")})
	got := v.Policies.Detours(key, 0, changeTime)
	if len(got) != 2 || got[0].UndoneBy != 3 || got[0].Spec != month.Spec || got[1].UndoneBy != 0 {
		t.Errorf("got %+v, want the undone detour of the policy, and that of the record", got)
	}
	if v.state().Policies.MayDetour(key, changeTime) {
		t.Error("gateways get detours, which older ones cannot read")
	}
}
