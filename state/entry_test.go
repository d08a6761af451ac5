package state

import (
	"reflect"
	"testing"
	"time"
	"unsafe"

	"github.com/rlserver/rlserver/limit"
)

// Memory accounting and the CPU cache layout depend on these struct sizes.
func TestSizes(t *testing.T) {
	for name, size := range map[string]struct{ got, want uintptr }{
		"entry": {unsafe.Sizeof(entry{}), entryBytes},
		"extra": {unsafe.Sizeof(extra{}), 24},
		"rare":  {unsafe.Sizeof(rare{}), rareBytes},
		"slot":  {unsafe.Sizeof(slot{}), 4 * cacheLine},
	} {
		if size.got != size.want {
			t.Errorf("%s has %d bytes, want %d", name, size.got, size.want)
		}
	}
}

// A pointer in an entry would be invisible to the garbage collector.
func TestEntryHasNoPointers(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[entry]()) {
		if kind := field.Type.Kind(); !field.Anonymous && kind != reflect.Int64 && kind != reflect.Uint32 {
			t.Errorf("%s has the type %s", field.Name, field.Type)
		}
	}
}

func TestEntryKeepsBucket(t *testing.T) {
	log, ids := new(limit.Log), new(limit.Reservations)
	log.Add(5, 1)
	var s slab
	before, e, after := s.allocate(nil), s.allocate(nil), s.allocate(nil)
	for i, step := range []struct {
		b     limit.Bucket
		extra bool
	}{
		{limit.Bucket{A: 1, B: 2}, false},
		{limit.Bucket{A: 1, B: 2, C: 3}, true},
		{limit.Bucket{A: 4, B: 5}, false},
		{limit.Bucket{Log: log}, true},
		{limit.Bucket{Log: log, Reservations: ids}, true},
		{limit.Bucket{C: 1, Reservations: ids}, true},
		{limit.Bucket{C: 1}, true},
		{limit.Bucket{A: 1}, false},
	} {
		s.put(e, &step.b)
		if got := s.bucket(e); got != step.b || (s.extra(e) != nil) != step.extra {
			t.Errorf("step %d: bucket = %+v, extra = %v, want %+v", i, got, s.extra(e), step.b)
		}
		if s.bucket(before) != (limit.Bucket{}) || s.bucket(after) != (limit.Bucket{}) {
			t.Errorf("step %d changed an adjacent entry", i)
		}
	}
}

func TestIdle(t *testing.T) {
	const step = int64(1) << stepShift
	year := 365 * day
	for _, tt := range []struct {
		name        string
		since, want int64 // nanoseconds since the last charge
	}{
		{"at once", 0, 0},
		{"a minute", 60 * second, 60 * second},
		{"a day", day, day},
		{"31 years", 31 * year, 31 * year},
		{"set back a millisecond", -1e6, 0},
		{"set back a year", -year, 0},
		{"set back 4 years", -4 * year, 0},
	} {
		for _, seen := range []int64{0, 1, step - 1, step, start, start + 12345678, 1<<60 - 1, 1 << 60} {
			var e entry
			e.setCharged(seen)
			if got := e.idle(seen + tt.since); got < tt.want || got >= tt.want+16 {
				t.Errorf("%s after %d: idle = %s, want %s", tt.name, seen, time.Duration(got), time.Duration(tt.want))
			}
		}
	}
}

func TestKeyBytes(t *testing.T) {
	for n, want := range map[int]int64{0: 0, 1: 16, 16: 16, 17: 32, 32: 32, 33: 48, 224: 224, 225: 274, 512: 580} {
		if got := keyBytes(n); got != want {
			t.Errorf("keyBytes(%d) = %d, want %d", n, got, want)
		}
	}
}
