package decide

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
)

type emptyScanner struct{ PolicyScanner }

func (emptyScanner) ScanPolicies(uint16, uint64, []byte, int64, func([]byte, limit.Spec)) (next uint64, more bool, examined int) {
	return 0, false, 0
}

// An asker that does not know of a takeover yet must not get the slots that it has left without a copy.
func TestScanEndsBeforeASlotWithoutACopy(t *testing.T) {
	e := New(Config{
		Ownership: Standalone{}, Scanner: emptyScanner{}, Clock: func() int64 { return 1 },
		LacksCopy: func(slot uint16) bool { return slot >= 100 && slot < 200 },
	})
	for from, want := range map[uint16]uint16{0: 100, 100: 100 + scanWork} {
		_, next, err := e.scanOwner(t.Context(), opScan, scanCursor{slot: from}, "p", nil)
		if err != nil || next.slot != want {
			t.Errorf("the scan from slot %d ends at %d, want %d: %v", from, next.slot, want, err)
		}
	}
}
