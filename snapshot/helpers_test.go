package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	ms     = int64(1e6)
	second = int64(1e9)
	day    = 24 * 3600 * second
	start  = 1_800_000_000 * second // initial time of the tests, in Unix nanoseconds
)

// testSpec returns a limit of 100 units per minute for the algorithm.
func testSpec(a limit.Algorithm) limit.Spec {
	return limit.Spec{Algorithm: a, Limit: 100, Window: 60 * second, Burst: 100}
}

// usedBucket returns a new bucket after charging it the given units at the given time.
func usedBucket(spec limit.Spec, units, at int64) (b limit.Bucket) {
	limit.Decide(spec, spec, &b, at, limit.Request{Cost: units})
	return b
}

// oneOfEach returns a slot with a record of every kind.
func oneOfEach() *Slot {
	s := &Slot{Slot: 16383, Version: 7, Sequence: 300, Written: start + 5*second, LossAt: start - second}
	for _, a := range rateAlgorithms() {
		b := usedBucket(testSpec(a), 30, start)
		spec := testSpec(a)
		limit.Decide(spec, spec, &b, start+second/3, limit.Request{Cost: 2})
		s.Records = append(s.Records, state.Record{Key: []byte(a.String()), Spec: testSpec(a), Bucket: b})
	}
	slow := limit.Spec{Limit: 3, Window: 7 * day, Burst: 5}
	s.Records = append(s.Records,
		state.Record{Key: []byte("full"), Policy: true, Strict: true, Spec: slow},
		state.Record{Key: []byte{0, 1, 255}, Policy: true, Spec: slow, Bucket: usedBucket(slow, 5, start)},
		state.Record{Key: []byte("gone"), Gone: true},
		state.Record{Key: []byte("gone too"), Policy: true, Gone: true},
		state.Record{Gone: true, All: true},
	)
	return s
}

// write returns a complete encoded file with the given slots.
func write(tb rapid.TB, clean bool, slots ...*Slot) []byte {
	tb.Helper()
	var file bytes.Buffer
	w, err := NewWriter(&file, Header{Written: start, Node: "node-1", Number: 9})
	if err != nil {
		tb.Fatal(err)
	}
	for _, s := range slots {
		if err := w.Slot(s); err != nil {
			tb.Fatal(err)
		}
	}
	if clean {
		err = w.markCleanStop()
	}
	if err := errors.Join(err, w.End()); err != nil {
		tb.Fatal(err)
	}
	if w.size != int64(file.Len()) {
		tb.Fatalf("Size = %d, want %d", w.size, file.Len())
	}
	return file.Bytes()
}

// readResult collects all slots and errors that a Reader returned.
type readResult struct {
	reader *Reader
	slots  []*Slot
	errs   []*sectionError // corrupt sections that the Reader skipped
	err    error           // error that ended the reading, normally io.EOF
}

// read decodes a file until its end or a permanent error.
func read(file io.Reader, clock Clock) (f readResult) {
	f.reader, f.err = NewReader(file, clock)
	for f.err == nil {
		s, err := f.reader.Next()
		var sectionErr *sectionError
		switch {
		case err == nil:
			f.slots = append(f.slots, clone(s))
		case errors.As(err, &sectionErr) && errors.Is(err, errCorrupt):
			f.errs = append(f.errs, sectionErr)
		default:
			f.err = err
		}
	}
	return f
}

func clone(s *Slot) *Slot {
	c := *s
	c.Records = nil
	for _, r := range s.Records {
		r.Key = bytes.Clone(r.Key)
		c.Records = append(c.Records, r)
	}
	return &c
}

// formatRecord returns a record as a comparable string that includes its sliding log and IDs.
func formatRecord(r *state.Record) string {
	var b strings.Builder
	// Omit a nil Calendar, because the expected text in testdata/upgrade-1 lacks that field.
	spec := strings.Replace(fmt.Sprintf("%+v", r.Spec), " Calendar:<nil>", "", 1)
	fmt.Fprintf(&b, "%q policy=%t strict=%t gone=%t all=%t %s A=%d B=%d C=%d",
		r.Key, r.Policy, r.Strict, r.Gone, r.All, spec, r.Bucket.A, r.Bucket.B, r.Bucket.C)
	for at, units := range r.Bucket.Log.All() {
		fmt.Fprintf(&b, " %d:%d", at, units)
	}
	if ids := (idLists{r.Bucket.Reservations.InFlight(), r.Bucket.Reservations.Ended()}); ids.len() > 0 {
		fmt.Fprint(&b, ids)
	}
	return b.String()
}

// sameSlot fails the test unless both slots have equal metadata and records.
func sameSlot(tb rapid.TB, got, want *Slot) {
	tb.Helper()
	g, w := *got, *want
	g.Records, w.Records = nil, nil
	if fmt.Sprint(g) != fmt.Sprint(w) {
		tb.Errorf("slot %+v, want %+v", g, w)
	}
	if len(got.Records) != len(want.Records) {
		tb.Fatalf("%d records, want %d", len(got.Records), len(want.Records))
	}
	for i := range got.Records {
		if g, w := formatRecord(&got.Records[i]), formatRecord(&want.Records[i]); g != w {
			tb.Errorf("record %d:\n got %s\nwant %s", i, g, w)
		}
	}
}

// rateAlgorithms returns the algorithms that limit a rate, which are all except Concurrency.
func rateAlgorithms() []limit.Algorithm {
	return slices.DeleteFunc(limit.AllAlgorithms(), func(a limit.Algorithm) bool { return a == limit.Concurrency })
}

// saveAll is like BeginSave, but returns only when the snapshot is complete or has failed.
func (d *Disk) saveAll(now int64) error {
	err := d.BeginSave(now)
	for err == nil && d.compaction != nil {
		err = d.stepCompaction(now, saveSlots)
	}
	return err
}
