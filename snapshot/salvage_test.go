package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// sample is a file with one bucket per section. Section i belongs to slot 10*(i+1).
type sample struct {
	name   string
	data   []byte
	keys   []string
	store  *state.Store // empty; shared by all loads, because a new one is costly
	bounds []int        // section i is data[bounds[i]:bounds[i+1]]
}

const sampleNow = start + day

func sampleSlot(i int) uint16 { return uint16(10 * (i + 1)) }

func slotWithKey(key string, slot uint16, written int64, format2 bool) *Slot {
	r := state.Record{Key: []byte(key), Policy: true, Spec: slowSpec(limit.TokenBucket)}
	r.Bucket.A = written + 100*day
	if format2 {
		r.Bucket.C = 1 // debt
	}
	return &Slot{Slot: slot, Written: written, Records: []state.Record{r}}
}

// newSample writes a snapshot of a clean stop, or a journal with one write per key. Every third section
// has format 2.
func newSample(t *testing.T, suffix string, keys []string) *sample {
	t.Helper()
	var out bytes.Buffer
	w, err := NewWriter(&out, Header{Written: start, Node: "n", Number: 1})
	s := &sample{name: fileName(1, suffix), keys: keys, store: newStore(t), bounds: []int{out.Len()}}
	for i, key := range keys {
		written := start
		if suffix == journalSuffix {
			written += int64(i+1) * second
		}
		err = errors.Join(err, w.Slot(slotWithKey(key, sampleSlot(i), written, i%3 == 0)))
		s.bounds = append(s.bounds, out.Len())
	}
	if suffix == snapshotSuffix {
		err = errors.Join(err, w.markCleanStop(), w.End())
	}
	if err != nil {
		t.Fatal(err)
	}
	s.data = out.Bytes()
	return s
}

func plainKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("key-%d", i))
	}
	return keys
}

// loaded is what a Disk finds in a damaged sample.
type loaded struct {
	Found

	keys       map[string]bool
	incomplete map[uint16]bool
	events     string
}

func (s *sample) load(t *testing.T, damaged []byte) loaded {
	t.Helper()
	srv := &server{store: s.store, fs: newMemFS()}
	srv.fs.put(s.name, damaged)
	d, found, err := Open(srv.config(), sampleNow)
	if err != nil {
		t.Fatal(err)
	}
	l := loaded{Found: found, keys: map[string]bool{}, incomplete: map[uint16]bool{}}
	for slot := range sampleSlot(len(s.keys)) {
		l.incomplete[slot] = !d.Load(slot, sampleNow)
		srv.store.Records(slot, sampleNow, func(_ int64, records []state.Record) {
			for _, r := range records {
				l.keys[string(r.Key)] = true
			}
			s.store.Install(slot, []state.Record{{Gone: true, All: true}}, sampleNow, 0)
		})
	}
	l.events = strings.Join(srv.events, "\n")
	return l
}

// expect checks that exactly the sections that differ in damaged are lost, and that a snapshot reports
// their slots, and otherwise only those of their neighbors.
func (s *sample) expect(t *testing.T, what string, damaged []byte) loaded {
	t.Helper()
	hit := func(i int) bool {
		from, to := 0, len(s.data)
		if i >= 0 {
			from = s.bounds[i]
		}
		if i < len(s.keys) {
			to = s.bounds[i+1]
		}
		return to > len(damaged) || !bytes.Equal(s.data[from:to], damaged[from:to])
	}
	l, intact := s.load(t, damaged), 0
	for i, key := range s.keys {
		if l.keys[key] == hit(i) {
			t.Fatalf("%s, %s: section %d: damaged %t, loaded %t\n%s", s.name, what, i, hit(i), l.keys[key], l.events)
		}
		if !hit(i) {
			intact++
		}
		reported, near := l.incomplete[sampleSlot(i)], hit(i-1) || hit(i) || hit(i+1)
		if strings.HasSuffix(s.name, snapshotSuffix) && (hit(i) && !reported || reported && !near) {
			t.Fatalf("%s: section %d: damaged %t, reported %t\n%s", what, i, hit(i), reported, l.events)
		}
	}
	if len(l.keys) != intact {
		t.Fatalf("%s, %s: %d keys from %d intact sections", s.name, what, len(l.keys), intact)
	}
	return l
}

// overwrite returns a copy of data with n random bytes at each offset, or zeros if r is nil.
func overwrite(data []byte, r *rand.Rand, n int, offsets ...int) []byte {
	data = bytes.Clone(data)
	for _, at := range offsets {
		for i := at; i < min(at+n, len(data)); i++ {
			data[i] = 0
			if r != nil {
				data[i] = byte(r.Uint32())
			}
		}
	}
	return data
}

func TestOnlyDamagedSectionsAreLost(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, suffix := range []string{snapshotSuffix, journalSuffix} {
		s := newSample(t, suffix, plainKeys(12))
		// All of the header, of two sections and, in a snapshot, of the end. The end of a journal
		// counts as an incomplete write.
		for at := range s.data {
			if at > s.bounds[2] && (suffix == journalSuffix || at < s.bounds[11]) {
				continue
			}
			s.expect(t, fmt.Sprint("64 random bytes at ", at), overwrite(s.data, r, 64, at))
			s.expect(t, fmt.Sprint("64 zeros at ", at), overwrite(s.data, nil, 64, at))
			if at != len(magic) { // another version byte means a newer format
				s.expect(t, fmt.Sprint("one byte at ", at), overwrite(s.data, r, 1, at))
			}
		}
		for length := range 256 { // some lengths end at another section, and some beyond the file
			damaged := bytes.Clone(s.data)
			damaged[s.bounds[9]+1] = byte(length)
			s.expect(t, fmt.Sprint("length ", length), damaged)
		}
		for _, offset := range []int{0, 1, 30} {
			damaged := overwrite(s.data, nil, 1, s.bounds[1]+offset, s.bounds[3]+offset, s.bounds[5]+offset)
			s.expect(t, fmt.Sprint("every other section at ", offset), damaged)
		}
		s = newSample(t, suffix, plainKeys(600))
		s.expect(t, "pages of zeros", overwrite(s.data, nil, 4096, 0, 8192, 16384))
		for range 20 {
			places := []int{r.IntN(4000), 5000 + r.IntN(4000), 10000 + r.IntN(4000), 15000 + r.IntN(4000)}
			s.expect(t, fmt.Sprint("places ", places), overwrite(s.data, r, 64, places...))
		}
	}
}

func TestDamageIsDescribed(t *testing.T) {
	s := newSample(t, snapshotSuffix, plainKeys(12))
	damaged := overwrite(s.data, nil, s.bounds[6]-s.bounds[4], s.bounds[4])
	want := fmt.Sprintf("%d bytes are lost; slots 40 to 70 may lack buckets", s.bounds[6]-s.bounds[4])
	if l := s.expect(t, "two sections", damaged); !strings.Contains(l.events, want) {
		t.Errorf("%q lacks %q", l.events, want)
	}
	path := filepath.Join(t.TempDir(), s.name)
	if err := os.WriteFile(path, damaged, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := errors.Join(Print(&out, file), file.Close()); err != nil {
		t.Error(err)
	}
	for _, want := range []string{want, `"key-11"`, "clean stop\nend: 13 sections, 10 records, 1 corrupt"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

// sectionsAsKey returns a key that contains valid sections for the given slots.
func sectionsAsKey(t *testing.T, written int64, slots ...uint16) string {
	t.Helper()
	var out bytes.Buffer
	w, err := NewWriter(&out, Header{Written: start})
	out.Reset()
	for _, slot := range slots {
		err = errors.Join(err, w.Slot(slotWithKey("forged", slot, written, false)))
	}
	if err = errors.Join(err, w.markCleanStop(), w.End()); err != nil {
		t.Fatal(err)
	}
	return strings.Repeat("x", 64) + out.String() + "x"
}

func TestKeysAreNotTakenForSections(t *testing.T) {
	const carrier = 5 // in slot 60, written after 6 s
	r := rand.New(rand.NewPCG(3, 4))
	for _, suffix := range []string{snapshotSuffix, journalSuffix} {
		for _, row := range []struct {
			after int64
			slots []uint16
			fits  bool // the sections could be real ones, so only the carrier's own length exposes them
		}{
			{after: 6 * second, slots: []uint16{60, 60}},
			{after: 0, slots: []uint16{10, 20}},
			{after: 9 * second, slots: []uint16{90, 100}},
			{after: 6 * second, slots: []uint16{60, 61}, fits: true},
		} {
			keys := plainKeys(12)
			keys[carrier] = sectionsAsKey(t, start+row.after, row.slots...)
			s := newSample(t, suffix, keys)
			from, to := s.bounds[carrier], s.bounds[carrier+1]
			what := fmt.Sprint(row)
			s.expect(t, what+", kind", overwrite(s.data, nil, 1, from))
			s.expect(t, what+", key", overwrite(s.data, r, 8, from+50))
			s.expect(t, what+", end", overwrite(s.data, r, 16, to-8))
			s.expect(t, what+", length", overwrite(s.data, r, 2, from+1))
			if !row.fits {
				s.expect(t, what+", beginning", overwrite(s.data, r, 64, from))
			}
			for cut := from + 100; cut < to; cut += 3 {
				s.expect(t, fmt.Sprint(what, ", cut at ", cut), bytes.Clone(s.data[:cut]))
			}
		}
	}
}

// In this file, every fourth byte begins what could be a section of nearly 1 MiB. Verifying each of
// them byte by byte would read 200 GB.
func TestKeysThatLookLikeLongSections(t *testing.T) {
	keys := plainKeys(8)
	for i := 1; i < 5; i++ {
		keys[i] += strings.Repeat("\x02\xff\xff\x3f", 100_000)
	}
	s := newSample(t, snapshotSuffix, keys)
	s.expect(t, "four beginnings", overwrite(s.data, nil, 64, s.bounds[1:5]...))
}

func TestChecksumsOfParts(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	data := overwrite(make([]byte, maxSection+1000), r, maxSection+1000, 0)
	c := newChecksums(data)
	for i := range 300 {
		from := r.IntN(1001)
		to := from + maxSection>>(i%20) - r.IntN(2)*r.IntN(maxSection>>(i%20))
		if got, want := c.of(kindSlot, from, to), checksum(kindSlot, data[from:to]); got != want {
			t.Fatalf("%d to %d: %x, want %x", from, to, got, want)
		}
	}
}

// A sliding log that lacks one of its middle sections would have too many units left.
func TestSplitBucketWithADamagedPart(t *testing.T) {
	spec := limit.Spec{Algorithm: limit.SlidingLog, Limit: 100_000, Window: 300 * day, Burst: 100_000}
	s := startServer(t, newMemFS(), start)
	for i := range int64(2*partEntries + 100) {
		if _, err := s.store.Decide([]byte("log"), spec, limit.Request{Cost: 1}, start+i*ms); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(sampleNow); err != nil {
		t.Fatal(err)
	}
	data := s.fs.file(fileName(2, snapshotSuffix)).Bytes()
	data[len(data)*3/4]++
	if l := startServer(t, s.fs, sampleNow).loaded; l.records != 0 || l.missing != 1 {
		t.Errorf("%d records, %d incomplete slots", l.records, l.missing)
	}
}

// badPage is a file whose second page cannot be read.
type badPage []byte

func (b badPage) ReadAt(p []byte, at int64) (int, error) {
	if at >= 8192 || at+int64(len(p)) <= 4096 {
		return bytes.NewReader(b).ReadAt(p, at)
	}
	return copy(p, b[min(at, 4096):4096]), io.ErrNoProgress
}

func TestUnreadablePage(t *testing.T) {
	data := bytes.Repeat([]byte{1}, 10_000)
	f := damagedFile{input: badPage(data), size: int64(len(data))}
	if !slices.Equal(f.readFrom(100), overwrite(data, nil, 4096, 4096)[100:]) {
		t.Error("the other pages were not read")
	}
}
