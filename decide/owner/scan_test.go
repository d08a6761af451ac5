package owner

import (
	"testing"

	"github.com/rlserver/rlserver/state"
)

// An asker that does not know of a takeover yet must not get the slots that it has left without a copy.
func TestScanEndsBeforeASlotWithoutACopy(t *testing.T) {
	store, err := state.New(state.Config{Hash: func([]byte) uint64 { return 0 }, Rand: func() uint64 { return 0 }})
	if err != nil {
		t.Fatal(err)
	}
	s := Store{
		UseSlot: func(uint16) bool { return true },
		Node: &Node{
			All: store, Loaded: func() error { return nil },
			LacksCopy: func(slot uint16) bool { return slot >= 100 && slot < 200 },
		},
	}
	for from, want := range map[uint16]uint16{0: 100, 100: 100 + scanWork} {
		scan := Scan{From: Cursor{Slot: from}}
		if err := s.Run(&scan, 1); err != nil || scan.Next.Slot != want {
			t.Errorf("the scan from slot %d ends at %d, want %d: %v", from, scan.Next.Slot, want, err)
		}
	}
}
