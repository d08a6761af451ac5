package snapshot

import (
	"bytes"
	"testing"

	"github.com/rlserver/rlserver/state/account"
)

func TestGoldenFormat3(t *testing.T) {
	want := format2Slot(t)
	for i := range want.Records {
		r := &want.Records[i]
		r.Bases = []account.Base{{Version: 3, Spec: monthly(t)}, {Version: 7, Spec: r.Spec, Bucket: r.Bucket}}
		r.Bases[1].Bucket.Reservations = nil
		if f := read(bytes.NewReader(fileWithSection(kindSlot2, payloadOf(t, *r))), sameClock); len(f.errs) != 1 {
			t.Errorf("%s is accepted as format 2", r.Key)
		}
	}
	file := write(t, true, want)
	compareGolden(t, "3.snapshot", file)
	f := read(bytes.NewReader(file), sameClock)
	if len(f.slots) != 1 || !bytes.Equal(write(t, true, f.slots[0]), file) {
		t.Fatalf("the slot has changed: %+v, %v, %v", f.slots, f.errs, f.err)
	}
	var out bytes.Buffer
	if err := Print(&out, bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	compareGolden(t, "3.txt", out.Bytes())
}
