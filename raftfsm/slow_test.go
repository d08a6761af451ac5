package raftfsm

import (
	"fmt"
	"testing"
)

func slowRegistration(i int, nonce uint64) Register {
	return Register{Member{ID: nodeID(i), Name: fmt.Sprint("n", i), Level: slowLevel, Nonce: nonce}}
}

// newSlowMachine returns two members. Node 1 is slow for the second time.
func newSlowMachine(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t)
	m.must(slowRegistration(1, 1))
	m.must(slowRegistration(2, 1))
	for _, slow := range []bool{true, false, true} {
		m.must(SetSlow{nodeID(1), slow})
	}
	return m
}

func TestGoldenSlow(t *testing.T) {
	if n1, _ := checkGoldenSnapshot(t, newSlowMachine(t), "slow").Named("n1"); n1.Takes() || n1.TimesSlow != 2 {
		t.Errorf("%+v", n1)
	}
}

func TestOnlyOneMemberIsSlow(t *testing.T) {
	if newSlowMachine(t).do(SetSlow{nodeID(2), true}).Refusal == notRefused {
		t.Error("a second member is drained")
	}
}

func TestSlowEndsWithTheProcess(t *testing.T) {
	m := newSlowMachine(t)
	m.must(slowRegistration(1, 1))
	if n1, _ := m.View().Named("n1"); n1.Takes() {
		t.Errorf("after a takeover: %+v", n1)
	}
	m.must(slowRegistration(1, 2))
	if n1, _ := m.View().Named("n1"); !n1.Takes() || n1.TimesSlow != 0 {
		t.Errorf("after a restart: %+v", n1)
	}
}
