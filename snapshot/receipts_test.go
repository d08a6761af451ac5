package snapshot

import (
	"bytes"
	"math"
	"slices"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

func TestGoldenReceipts(t *testing.T) {
	want := format2Slot(t)
	want.Records = []state.Record{{
		Key: []byte("retried"), Policy: true, Spec: monthly(t), Bucket: limit.Spent(monthly(t), want.Written),
		Receipts: []state.Receipt{{ID: 1, Gap: 5, Units: 64}, {ID: math.MaxUint64, Gap: 700, Units: limit.MaxUnits}},
	}}
	file := write(t, true, want)
	compareGolden(t, "receipts.snapshot", file)
	f := read(bytes.NewReader(file), sameClock)
	if len(f.slots) != 1 || len(f.slots[0].Records) != 1 {
		t.Fatalf("got %+v, %v, %v", f.slots, f.errs, f.err)
	}
	if got := f.slots[0].Records[0].Receipts; !slices.Equal(got, want.Records[0].Receipts) {
		t.Errorf("got %+v, want %+v", got, want.Records[0].Receipts)
	}
}
