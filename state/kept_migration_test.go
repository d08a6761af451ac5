package state

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/policy/history"
)

// The fixtures of package tests/upgrade have the kept counts that the releases wrote. These tests add what happens later.

// upgraded is an owner whose client has used 100 units before a mistake of an earlier release, and 20 since.
type upgraded struct {
	*owner

	log     history.Log
	mistake uint64 // the ID in the owner's changes; that in log is 1
}

func newUpgraded(t *testing.T, mistake string) *upgraded {
	t.Helper()
	u := &upgraded{owner: newOwner(t, month)}
	u.Kept.UseHistory(func() *history.View { return &history.View{Log: u.log} })
	kept := u.unpaid(120)
	if strings.Contains(mistake, "BUCKET") {
		kept = u.unpaid(20)
	}
	u.charge(100)
	u.mistake = u.apply(mistake)
	u.note(history.Origin{Time: u.now})
	u.wait(2 * minute)
	u.charge(20)
	key := binary.AppendUvarint(append([]byte(kinds[keptKind].prefix), keptCurrent), 1)
	kept.Key = append(wire.AppendBytes(key, "p"), u.ask().Key...)
	u.load(append(u.copy(), *kept))
	return u
}

func (u *upgraded) note(origin history.Origin) {
	keys := []history.Key{{Kind: history.Policy, Name: "p"}}
	u.log.Add(origin, history.Compare(history.State{Policies: new(policy.View)}, history.State{Policies: u.view}, keys))
}

func (u *upgraded) undoMistake() {
	u.undo(u.mistake)
	u.note(history.Origin{Time: u.now}.AsUndoOf(1))
}

func (u *upgraded) holdsKeptCount() bool {
	u.Kept.Tidy(u.now, func(uint16) bool { return true })
	return slices.ContainsFunc(u.copy(), func(r Record) bool { return r.kind() == keptKind })
}

func TestUndoPutsAKeptCountBackOnce(t *testing.T) {
	// The client uses 7 more units after the upgrade.
	for mistake, want := range map[string]int64{"p WINDOW 1m": 120, month + " ZONE Asia/Tokyo": 127, month + " BUCKET b": 120} {
		for name, between := range map[string]func(u *upgraded) (failed []Record){
			"nothing":           func(*upgraded) []Record { return nil },
			"a restart":         func(u *upgraded) []Record { u.load(u.copy()); return nil },
			"a copy that waits": func(u *upgraded) []Record { return u.failOver(u.copy()) },
			"a returning copy":  func(u *upgraded) []Record { u.mergeAll(u.failOver(nil)); return nil },
		} {
			t.Run(mistake+"/"+name, func(t *testing.T) {
				u := newUpgraded(t, mistake)
				u.charge(7)
				failed := slices.DeleteFunc(between(u), func(r Record) bool { return r.kind() != keptKind })
				u.undoMistake()
				u.expectBoth(want, 0)
				u.mergeAll(failed)
				u.wait(minute)
				u.undoMistake()
				if u.expectBoth(want, 0); u.holdsKeptCount() {
					t.Error("the kept count is still there")
				}
			})
		}
	}
}

func TestUnitsAfterTheUpgradeStayInTheOtherBucket(t *testing.T) {
	u := newUpgraded(t, month+" BUCKET b")
	u.charge(7)
	other := u.ask().Key
	u.undoMistake()
	if info, _ := u.InspectPolicy(0, other, u.now); info.Remaining != 993 {
		t.Errorf("the other bucket has %+v, want 7 used units", info)
	}
}

func TestListingsFollowAnUndo(t *testing.T) {
	for name, count := range map[string]func(o *owner) int{
		"usage": func(o *owner) (n int) {
			o.ScanPolicies(0, 0, o.ask().Key, o.now, func([]byte, limit.Spec) { n++ })
			return n
		},
		"backup": func(o *owner) int { return len(o.backUp()) },
	} {
		u := newUpgraded(t, "p WINDOW 1m")
		u.wait(2 * minute)
		before := count(u.owner)
		u.undoMistake()
		if after := count(u.owner); before != 0 || after != 1 {
			t.Errorf("%s: %d buckets before the undo and %d after it, want 0 and 1", name, before, after)
		}
	}
}

func TestKeptCountExpires(t *testing.T) {
	u := newUpgraded(t, "p WINDOW 1m")
	if u.wait(day); !u.holdsKeptCount() {
		t.Error("the kept count is gone after a day")
	}
	if u.wait(61 * minute); u.holdsKeptCount() {
		t.Error("the kept count is still there after 25 hours")
	}
}
