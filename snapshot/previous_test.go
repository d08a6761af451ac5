package snapshot

import (
	"bytes"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// Transit time shifts a window without a calendar, but not its dates.
func TestPreviousWindowInTransit(t *testing.T) {
	const day = int64(24 * time.Hour)
	spec := limit.Spec{Algorithm: limit.FixedWindow, Limit: 5, Burst: 5, Window: day}
	begin := start - start%day
	written := begin + day + int64(time.Hour)
	ended := state.Record{Key: []byte("k"), Policy: true, Spec: spec, Bucket: limit.Bucket{A: begin, B: 7}}
	var stream bytes.Buffer
	w, err := NewWriter(&stream, Header{Written: written})
	if err != nil || w.Slot(&Slot{Written: written, Records: []state.Record{ended}}) != nil || w.End() != nil {
		t.Fatal("cannot write the bucket", err)
	}
	for _, shift := range []time.Duration{0, 37 * time.Millisecond, -time.Minute} {
		now := written + int64(shift)
		r, err := NewReader(bytes.NewReader(stream.Bytes()), At(now))
		if err != nil {
			t.Fatal(err)
		}
		section, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		store, err := state.New(state.Config{Hash: func([]byte) uint64 { return 0 }, Rand: func() uint64 { return 0 }})
		if err != nil {
			t.Fatal(err)
		}
		store.Install(0, section.Records, now, 0)
		got := store.Accounts.Bill(0, ended.Key, now).Ended
		if len(got) != 1 {
			t.Fatalf("shifted by %s: got the windows %+v, want one", shift, got)
		}
		w := got[0]
		if w.Start != begin || w.End != begin+day || w.Used != 7 || w.Terms.Included() != 5 || w.Terms.Overage() != 0 {
			t.Errorf("shifted by %s: got %+v, want 7 of 5 units in the day from %d", shift, w, begin)
		}
	}
}
