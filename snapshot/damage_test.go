package snapshot

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// threeSlotFile returns an encoded file, its three slots, and the end offset of each section.
func threeSlotFile(t *testing.T) (file []byte, slots []*Slot, ends []int64) {
	t.Helper()
	for i := range 3 {
		s := oneOfEach()
		s.Slot = uint16(i)
		s.Records[5].Bucket.A = s.Written
		slots = append(slots, s)
	}
	var out bytes.Buffer
	w, err := NewWriter(&out, Header{Written: start, Node: "n"})
	ends = append(ends, w.size)
	for _, s := range slots {
		err = errors.Join(err, w.Slot(s))
		ends = append(ends, w.size)
	}
	err = errors.Join(err, w.markCleanStop())
	ends = append(ends, w.size)
	if err = errors.Join(err, w.End()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), slots, append(ends, w.size)
}

func TestCutAtEveryByte(t *testing.T) {
	file, slots, ends := threeSlotFile(t)
	for n := range len(file) {
		whole, last := 0, int64(0) // number of complete sections, and the end offset of the last
		for _, end := range ends {
			if end <= int64(n) {
				whole, last = whole+1, end
			}
		}
		f := read(bytes.NewReader(file[:n]), sameClock)
		if want := min(max(whole-1, 0), len(slots)); len(f.slots) != want {
			t.Fatalf("cut at %d: %d slots, want %d", n, len(f.slots), want)
		}
		for i, s := range f.slots {
			sameSlot(t, s, slots[i])
		}
		if whole > 0 && f.reader.offset != last {
			t.Errorf("cut at %d: offset %d, want %d", n, f.reader.offset, last)
		}
		if last == int64(n) && n > 0 {
			if !errors.Is(f.err, io.EOF) || f.reader.Ended() {
				t.Errorf("cut at %d, between sections: %v", n, f.err)
			}
			continue
		}
		var sectionErr *sectionError
		if !errors.As(f.err, &sectionErr) || !errors.Is(f.err, io.ErrUnexpectedEOF) || whole > 0 && sectionErr.Offset != last || len(f.errs) > 0 {
			t.Errorf("cut at %d: %v, want io.ErrUnexpectedEOF at %d", n, f.err, last)
		}
	}
}

// The Reader detects every single flipped bit and never returns a wrong record.
func TestEveryBitFlipIsDetected(t *testing.T) {
	file, slots, ends := threeSlotFile(t)
	for i := range len(file) * 8 {
		corrupted := bytes.Clone(file)
		corrupted[i/8] ^= 1 << (i % 8)
		f := read(bytes.NewReader(corrupted), sameClock)
		if f.err == nil || errors.Is(f.err, io.EOF) && len(f.errs) == 0 {
			t.Errorf("flipping bit %d of byte %d was not detected", i%8, i/8)
		}
		for _, s := range f.slots {
			sameSlot(t, s, slots[s.Slot])
		}
		if inside := int64(i/8) - ends[1]; inside > 8 && int64(i/8) < ends[2] {
			// A flipped bit inside the second slot's section must lose only that section.
			if len(f.slots) != 2 || len(f.errs) != 1 || f.errs[0].Offset != ends[1] || f.errs[0].Kind != kindSlot || !f.reader.clean || !f.reader.Ended() {
				t.Errorf("bit %d of byte %d: %d slots, %v, %v", i%8, i/8, len(f.slots), f.errs, f.err)
			}
		}
		if t.Failed() {
			return
		}
	}
}

// fileWithSection returns a file that consists of a header and the given section.
func fileWithSection(kind byte, payload []byte) []byte {
	var file bytes.Buffer
	w, err := NewWriter(&file, Header{Written: start})
	if err != nil {
		panic(err) // unreachable: the header is valid
	}
	w.section(kind, payload)
	return file.Bytes()
}

func TestUnknownKinds(t *testing.T) {
	f := read(bytes.NewReader(fileWithSection(firstSkippable, []byte("to come"))), sameClock)
	if !errors.Is(f.err, io.EOF) || f.reader.Counts().Skipped != 1 {
		t.Errorf("%v, %+v", f.err, f.reader.Counts())
	}
	for _, kind := range []byte{0, kindHeader, kindSlot3 + 1, firstSkippable - 1} {
		f := read(bytes.NewReader(fileWithSection(kind, []byte("to come"))), sameClock)
		var sectionErr *sectionError
		if !errors.As(f.err, &sectionErr) || sectionErr.Kind != kind || !errors.Is(f.err, errUnknownKind) {
			t.Errorf("kind %d: %v", kind, f.err)
		}
		if _, err := f.reader.Next(); !errors.Is(err, errUnknownKind) {
			t.Errorf("kind %d: after the error: %v", kind, err)
		}
	}
}

func TestNotASnapshot(t *testing.T) {
	for text, want := range map[string]error{
		"":                                   io.ErrUnexpectedEOF,
		"RLS":                                io.ErrUnexpectedEOF,
		"RLSNAP":                             io.ErrUnexpectedEOF,
		"REDIS0011":                          errNotSnapshot,
		"R":                                  io.ErrUnexpectedEOF,
		"X":                                  errNotSnapshot,
		"RLSNAP\x00":                         errNotSnapshot,
		"RLSNAP\x02":                         errVersion,
		"RLSNAP\x01":                         io.ErrUnexpectedEOF,
		"RLSNAP\x01\x01":                     io.ErrUnexpectedEOF,
		"RLSNAP\x01\x02\x00\x6c\x3b\x2f\xdd": errCorrupt,
	} {
		if _, err := NewReader(bytes.NewReader([]byte(text)), sameClock); !errors.Is(err, want) {
			t.Errorf("%q: %v, want %v", text, err, want)
		}
	}
}

// A large section length without the matching data must not cause a large allocation.
func TestLargeLengthDoesNotAllocate(t *testing.T) {
	head := fileWithSection(kindClean, nil)
	for _, length := range []uint64{maxSection, maxSection + 1, 1 << 40, 1<<64 - 1} {
		file := binary.AppendUvarint(append(bytes.Clone(head), kindSlot), length)
		f := read(bytes.NewReader(append(file, 1, 2, 3)), sameClock)
		if f.err == nil || errors.Is(f.err, io.EOF) || cap(f.reader.payload) > 2*fullSection {
			t.Errorf("length %d: %v, %d bytes allocated", length, f.err, cap(f.reader.payload))
		}
	}
	file := append(bytes.Clone(head), kindSlot, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x01)
	if f := read(bytes.NewReader(file), sameClock); f.err == nil || errors.Is(f.err, io.EOF) {
		t.Errorf("an endless length: %v", f.err)
	}
}

// A section with a valid checksum but invalid content is reported as corrupt.
func TestInvalidContent(t *testing.T) {
	u := func(numbers ...uint64) (b []byte) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
		return b
	}
	log := uint64(limit.SlidingLog)
	for name, payload := range map[string][]byte{
		"nothing":            {},
		"slot":               u(state.Slots, 1, 1, 0, 0, 0),
		"time":               u(1, 1, 1, 1<<63, 0, 0),
		"loss":               u(1, 1, 1, 0, 1<<63, 0),
		"more specs":         u(1, 1, 1, 0, 0, 3, 0, 1, 1e9, 1),
		"algorithm":          u(1, 1, 1, 0, 0, 1, uint64(limit.MaxAlgorithm)+1, 1, 1e9, 1),
		"limit 0":            u(1, 1, 1, 0, 0, 1, 0, 0, 1e9, 1),
		"window":             u(1, 1, 1, 0, 0, 1, 0, 1, 1, 1),
		"burst 0":            u(1, 1, 1, 0, 0, 1, 0, 1, 1e9, 0),
		"burst of a window":  u(1, 1, 1, 0, 0, 1, uint64(limit.SlidingWindow), 1, 1e9, 2),
		"negative overage":   u(1, 1, 1, 0, 0, 1, uint64(limit.FixedWindow), 2, 1e9, 1),
		"flags":              u(1, 1, 1, 0, 0, 0, flagIDs),
		"all but not gone":   u(1, 1, 1, 0, 0, 0, flagAll),
		"gone in parts":      u(1, 1, 1, 0, 0, 0, flagGone|flagMore, 0),
		"key":                u(1, 1, 1, 0, 0, 0, flagGone, 5, 1),
		"no such spec":       u(1, 1, 1, 0, 0, 1, 0, 1, 1e9, 1, 0, 0, 1, 0, 0),
		"a bucket in parts":  u(1, 1, 1, 0, 0, 1, 0, 1, 1e9, 1, flagMore, 0, 0, 0, 0),
		"fraction":           u(1, 1, 1, 0, 0, 1, 0, 1, 1e9, 1, 0, 0, 0, 5, 1),
		"count":              u(1, 1, 1, 0, 0, 1, uint64(limit.FixedWindow), 1, 1e9, 1, 0, 0, 0, 5, limit.MaxUnits+1),
		"a log's order":      u(1, 1, 1, 0, 0, 1, log, 9, 1e9, 9, 0, 0, 0, 2, 5, 1, 6, 1),
		"a log's age":        u(1, 1, 1, 0, 0, 1, log, 9, 1e9, 9, 0, 0, 0, 1, 1e9+1, 1),
		"a log's units":      u(1, 1, 1, 0, 0, 1, log, 9, 1e9, 9, 0, 0, 0, 1, 5, 0),
		"a log's sum":        u(1, 1, 1, 0, 0, 1, log, 9, 1e9, 9, 0, 0, 0, 2, 5, limit.MaxUnits, 1, 1),
		"a log's length":     u(1, 1, 1, 0, 0, 1, log, 9, 1e9, 9, 0, 0, 0, 1<<40, 5, 1),
		"truncated record":   u(1, 1, 1, 0, 0, 1, 0, 1, 1e9, 1, 0, 0, 0),
		"a number is broken": append(u(1, 1), 0xff),
	} {
		f := read(bytes.NewReader(fileWithSection(kindSlot, payload)), sameClock)
		if len(f.errs) != 1 || len(f.slots) > 0 || !errors.Is(f.err, io.EOF) {
			t.Errorf("%s: %d slots, %v, %v", name, len(f.slots), f.errs, f.err)
		}
	}
}
