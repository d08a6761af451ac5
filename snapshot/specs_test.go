package snapshot

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

func TestSpecsThatShareAPlaceStayApart(t *testing.T) {
	want := format2Slot(t)
	want.Records = nil
	for i := range int64(20_000) {
		units := 1 + i*i%(4<<knownBits)
		spec := limit.Spec{Limit: units, Burst: units, Window: policy.QuotaWindow}
		want.Records = append(want.Records, state.Record{Key: fmt.Append(nil, i), Spec: spec, Bucket: limit.Spent(spec, want.Written)})
	}
	f := read(bytes.NewReader(write(t, true, want)), sameClock)
	next := 0
	for _, section := range f.slots {
		for _, got := range section.Records {
			if got.Spec != want.Records[next].Spec {
				t.Fatalf("record %d has the spec %+v, want %+v", next, got.Spec, want.Records[next].Spec)
			}
			next++
		}
	}
	if next != len(want.Records) || len(f.slots) < 2 {
		t.Errorf("got %d records in %d sections, and the errors %v and %v", next, len(f.slots), f.errs, f.err)
	}
}
