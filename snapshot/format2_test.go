package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// monthly returns a limit of 100 units per calendar month.
func monthly(tb testing.TB) limit.Spec {
	tb.Helper()
	months, err := calendar.Parse("1mo 2026-01-31T09:00 Europe/Berlin")
	if err != nil {
		tb.Fatal(err)
	}
	return limit.Spec{Algorithm: limit.FixedWindow, Limit: 100, Window: 31 * day, Burst: 100, Calendar: months}
}

// format2Slot returns a slot in which every record needs format 2, the encoding that adds request
// IDs, debt, concurrency limits and calendars.
func format2Slot(tb testing.TB) *Slot {
	tb.Helper()
	s := &Slot{Slot: 9, Version: 7, Sequence: 300, Written: start + 5*second}
	ids := func(after int64) *limit.Reservations {
		return limit.RestoreReservations([]limit.IDEntry[limit.Charge]{
			{ID: 0xa1, At: start, Value: limit.Charge{Units: 30, After: after}},
			{ID: math.MaxUint64, At: start + second, Value: limit.Charge{Units: 2}},
		}, []limit.IDEntry[limit.Reply]{{ID: 0xe1, At: start + 2*second, Value: limit.Reply{Remaining: 4, ResetMS: 900}}}, s.Written)
	}
	log := new(limit.Log)
	log.Add(start, 250)
	add := func(key string, spec limit.Spec, b limit.Bucket) {
		s.Records = append(s.Records, state.Record{Key: []byte(key), Spec: spec, Bucket: b})
	}
	add("debt", testSpec(limit.TokenBucket), limit.Bucket{A: start + 150*second, B: 3, C: 151})
	add("tokens", testSpec(limit.TokenBucket), limit.Bucket{A: start + 30*second, Reservations: ids(5)})
	add("log", testSpec(limit.SlidingLog), limit.Bucket{Log: log, Reservations: ids(5)})
	add("sliding", testSpec(limit.SlidingWindow), limit.Bucket{A: start, B: 250, C: 120, Reservations: ids(5)})
	add("fixed", testSpec(limit.FixedWindow), limit.Bucket{A: start, B: 250, Reservations: ids(5)})
	add("leases", testSpec(limit.Concurrency), limit.Bucket{Reservations: ids(0)})
	add("no leases", testSpec(limit.Concurrency), limit.Bucket{})
	add("data lost", testSpec(limit.Concurrency), limit.Spent(testSpec(limit.Concurrency), start))
	add("month", monthly(tb), usedBucket(monthly(tb), 30, start))
	return s
}

// sections splits a file into its sections. The first includes the magic string and the header.
func sections(tb testing.TB, file []byte) (all [][]byte) {
	tb.Helper()
	r, err := NewReader(bytes.NewReader(file), sameClock)
	for from := int64(0); err == nil; _, err = r.readSection() {
		all, from = append(all, file[from:r.offset]), r.offset
	}
	if !errors.Is(err, io.EOF) {
		tb.Fatal(err)
	}
	return all
}

// payloadOf returns the payload of a section with only the given record.
func payloadOf(tb testing.TB, r state.Record) []byte {
	tb.Helper()
	section := sections(tb, write(tb, false, &Slot{Written: start + 5*second, Records: []state.Record{r}}))[1]
	_, size := binary.Uvarint(section[1:])
	return section[1+size : len(section)-4]
}

func TestGoldenFormat2(t *testing.T) {
	file := write(t, true, format2Slot(t))
	compareGolden(t, "2.snapshot", file)
	f := read(bytes.NewReader(file), sameClock)
	if len(f.slots) != 1 {
		t.Fatalf("%d slots, %v, %v", len(f.slots), f.errs, f.err)
	}
	sameSlot(t, f.slots[0], format2Slot(t))
	var out bytes.Buffer
	if err := Print(&out, bytes.NewReader(file)); err != nil {
		t.Fatal(err)
	}
	compareGolden(t, "2.txt", out.Bytes())
}

func TestFormat2OnlyWhenNeeded(t *testing.T) {
	plain := sections(t, write(t, false, oneOfEach()))[1]
	for _, r := range format2Slot(t).Records {
		got := sections(t, write(t, false, &Slot{Written: start, Records: []state.Record{r}}, oneOfEach()))
		if got[1][0] != kindSlot2 || !bytes.Equal(got[2], plain) {
			t.Errorf("%s: the sections have kinds %d and %d", r.Key, got[1][0], got[2][0])
		}
		if f := read(bytes.NewReader(fileWithSection(kindSlot, payloadOf(t, r))), sameClock); len(f.errs) != 1 {
			t.Errorf("%s is accepted as format 1", r.Key)
		}
	}
}

func TestEncodingDoesNotAllocate(t *testing.T) {
	w, err := NewWriter(io.Discard, Header{Written: start})
	s := format2Slot(t)
	if got := testing.AllocsPerRun(20, func() { err = errors.Join(err, w.Slot(s)) }); got > 0 || err != nil {
		t.Errorf("%v allocations, %v", got, err)
	}
}

// A bucket that is encoded and decoded before every call replies like one that stays in memory.
func TestIDsKeepTheirState(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := rapid.SampledFrom(slices.Delete(limit.AllAlgorithms(), int(limit.LeakyBucket), int(limit.LeakyBucket)+1)).Draw(t, "algorithm")
		spec, now, offset := drawSpec(t, a), start, int64(0)
		var kept, moved limit.Bucket
		for range 30 {
			now += rapid.SampledFrom([]int64{0, 1, spec.Window / 7, second, limit.EndedTTL, limit.InFlightTTL / 2}).Draw(t, "later")
			if rapid.Bool().Draw(t, "compact") {
				moved.Reservations, _ = moved.Reservations.Copy(spec, now+offset, 0)
			}
			// Offset the reader's clock by whole windows, so that new windows start at the same
			// moment for the decoded bucket and for the one that stays in memory.
			next := spec.Window * rapid.Int64Range(-3, 3).Draw(t, "clock")
			moved, offset = roundTrip(t, spec, moved, now+offset, At(now+next)), next
			req := limit.Request{
				ID: rapid.Uint64Range(0, 4).Draw(t, "ID"), End: rapid.Bool().Draw(t, "END"),
				Cost: rapid.OneOf(rapid.Int64Range(0, spec.Burst), rapid.Int64Range(0, limit.MaxUnits)).Draw(t, "cost"),
			}
			if req.Check() != nil || a.Check(req) != nil {
				continue
			}
			want, _ := limit.Decide(spec, spec, &kept, now, req)
			if got, _ := limit.Decide(spec, spec, &moved, now+offset, req); got != want {
				t.Fatalf("%+v, %+v: got %+v, want %+v", spec, req, got, want)
			}
		}
	})
}

func TestWrongClocksInFormat2(t *testing.T) {
	tokens, leases, months := testSpec(limit.TokenBucket), testSpec(limit.Concurrency), monthly(t)
	var debt, leased limit.Bucket
	limit.Decide(tokens, tokens, &debt, start, limit.Request{ID: 1, Cost: 300, End: true})
	limit.Decide(leases, leases, &leased, start, limit.Request{ID: 1, Cost: 1})
	_, end := months.Calendar.Window(start)
	_, next := months.Calendar.Window(end)
	for name, c := range map[string]struct {
		spec                   limit.Spec
		bucket                 limit.Bucket
		writer, reader, fullIn int64
	}{
		"debt, clock went back":       {tokens, debt, start - day, start, 180 * second},
		"lease, clock went back":      {leases, leased, start - day, start, 60 * second},
		"month, slow transfer":        {months, usedBucket(months, 1, start), start, end - second, second},
		"month has ended":             {months, usedBucket(months, 1, start), start, end, 0},
		"writer is in the next month": {months, usedBucket(months, 1, end), end, end - 1, next - end + 1},
		"writer is years ahead":       {months, usedBucket(months, 1, start+999*day), start + 999*day, start, next - start},
	} {
		got := roundTrip(t, c.spec, c.bucket, c.writer, At(c.reader))
		if fullIn := limit.FullIn(c.spec, &got, c.reader); fullIn != c.fullIn {
			t.Errorf("%s: full in %d ns, want %d", name, fullIn, c.fullIn)
		}
	}
}

// A bucket with the longest key and the largest numbers is loaded whole, or not at all if any of its
// sections is missing.
func TestManyIDsAreSplit(t *testing.T) {
	var ids idLists
	log, spec := new(limit.Log), limit.Spec{Algorithm: limit.SlidingLog, Limit: 9, Window: limit.MaxWindow, Burst: 9}
	const old = start - limit.MaxWindow + 1
	for i := range int64(partEntries + 1) {
		log.Add(old+i*3600*second, 1e8)
	}
	for i := range uint64(2*partIDs + 1) {
		ids.inFlight = append(ids.inFlight, limit.IDEntry[limit.Charge]{ID: 1 + i/64, At: old, Value: limit.Charge{Units: limit.MaxUnits, After: limit.MaxAfter}})
		ids.ended = append(ids.ended, limit.IDEntry[limit.Reply]{ID: ^i, At: old, Value: limit.Reply{Remaining: limit.MaxUnits, ResetMS: math.MaxInt64}})
	}
	b := limit.Bucket{Log: log, Reservations: limit.RestoreReservations(ids.inFlight, ids.ended, start)}
	want := &Slot{Written: start, Records: []state.Record{{Key: bytes.Repeat([]byte("k"), maxKey), Spec: spec, Bucket: b}}}
	file := write(t, false, want, oneOfEach())
	f := read(bytes.NewReader(file), sameClock)
	if len(f.slots) != 4 {
		t.Fatalf("%d sections, %v, %v", len(f.slots), f.errs, f.err)
	}
	sameSlot(t, f.slots[2], want)
	for missing := 1; missing <= 3; missing++ {
		f := read(bytes.NewReader(bytes.Join(slices.Delete(sections(t, file), missing, missing+1), nil)), sameClock)
		if n := len(f.slots[0].Records) + len(f.slots[1].Records); n > 0 || f.reader.Counts().Lost == 0 {
			t.Errorf("without section %d: %d buckets, %+v", missing, n, f.reader.Counts())
		}
	}
}

func TestInvalidFormat2(t *testing.T) {
	u := func(numbers ...uint64) (b []byte) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
		return b
	}
	spec := func(a limit.Algorithm) []byte { return append([]byte{1, 1, 1, 0, 0, 1, byte(a)}, u(9, 1e9, 9)...) }
	record := func(a limit.Algorithm, flags byte, state ...[]byte) []byte {
		return slices.Concat(spec(a), []byte{flags, 0, 0}, slices.Concat(state...))
	}
	leases := func(state ...[]byte) []byte { return record(limit.Concurrency, flagIDs, state...) }
	id := func(numbers ...uint64) []byte { return append([]byte("12345678"), u(numbers...)...) }
	withCalendar := func(a limit.Algorithm, text string) []byte {
		return slices.Concat(spec(a|specCalendar), u(uint64(len(text))), []byte(text))
	}
	for name, c := range map[string]struct {
		payload []byte
		want    string
	}{
		"debt":           {record(limit.TokenBucket, flagDebt, u(limit.MaxUnits/2, 0, 0)), "range"},
		"window's debt":  {record(limit.FixedWindow, flagDebt, u(0, 0)), "stores its debt"},
		"gone with IDs":  {record(limit.TokenBucket, flagGone|flagIDs), "flags"},
		"length":         {leases(u(1 << 40)), "range"},
		"truncated":      {leases(u(2), id(0, 1, 0)), "end of data"},
		"age":            {leases(u(1), id(limit.MaxWindow+1, 1, 0), u(0)), "range"},
		"units":          {leases(u(1), id(0, limit.MaxUnits+1, 0), u(0)), "range"},
		"later units":    {leases(u(1), id(0, 1, limit.MaxAfter+1), u(0)), "range"},
		"remaining":      {leases(u(0, 1), id(0, limit.MaxUnits+1, 0)), "range"},
		"reset":          {leases(u(0, 1), id(0, 0, 1<<63)), "range"},
		"order":          {leases(u(2), id(1, 1, 0), id(2, 1, 0), u(0)), "sorted"},
		"repeated ID":    {leases(u(511), bytes.Repeat(id(0, 1, 0), 511), u(0)), "too many entries"},
		"calendar":       {withCalendar(limit.FixedWindow, "never"), "never"},
		"log's calendar": {withCalendar(limit.SlidingLog, monthly(t).Calendar.Text), "only fixed-window"},
	} {
		f := read(bytes.NewReader(fileWithSection(kindSlot2, c.payload)), sameClock)
		if len(f.errs) != 1 || !strings.Contains(f.errs[0].Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, f.errs, c.want)
		}
	}
}
