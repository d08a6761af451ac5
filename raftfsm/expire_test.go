package raftfsm

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/policy"
)

func TestReplaceLeavesTemporaryPolicies(t *testing.T) {
	m := newMachine(t)
	version := m.must(PolicySet{Rule: rule(t, "block", `"limit": 0, "expires": "2030-01-31T09:00:00Z"`)}).Version
	m.must(PolicyReplace{})
	m.must(PolicyReplace{Rules: []*policy.Rule{rule(t, "block", `"limit": 5, "window": "1s"`)}})
	got := restored(t, m.bytes(), m.index).View().Policies.Get("block")
	if got == nil || !got.Blocks() || got.Version != version || got.ExpiresText() != "2030-01-31T09:00:00Z" {
		t.Errorf("the block is now %+v", got)
	}
}

func TestLogRefusesExpiresAsDuration(t *testing.T) {
	_, _, err := Decode(Encode(requestID(1), PolicySet{Rule: rule(t, "block", `"limit": 0, "expires": "1h"`)}))
	if err == nil || !strings.Contains(err.Error(), "EXPIRES must be a time") {
		t.Errorf("got %v", err)
	}
}
