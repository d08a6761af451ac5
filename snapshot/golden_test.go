package snapshot

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

var rewrite = flag.Bool("rewrite", false, "create or overwrite the golden files")

// TestGolden checks that the file format stays compatible with earlier releases. Add golden files
// for new formats, and never change existing ones.
func TestGolden(t *testing.T) {
	want := oneOfEach()
	compareGolden(t, "1.snapshot", write(t, true, want, &Slot{Slot: 5, Written: start}))
	file, err := os.ReadFile(filepath.Join("testdata", "1.snapshot"))
	if err != nil {
		t.Fatal(err)
	}
	f := read(bytes.NewReader(file), sameClock)
	if !errors.Is(f.err, io.EOF) || len(f.errs) > 0 || len(f.slots) != 2 || !f.reader.clean || !f.reader.Ended() {
		t.Fatalf("%d slots, %v, %v", len(f.slots), f.errs, f.err)
	}
	want.Records[5].Bucket.A = want.Written
	sameSlot(t, f.slots[0], want)
}

// compareGolden compares got with a golden file. With -rewrite, it writes the file first.
func compareGolden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *rewrite {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s:\n got %q\nwant %q", name, got, want)
	}
}

func TestPrint(t *testing.T) {
	file := write(t, true, oneOfEach(), &Slot{Slot: 5, Written: start})
	damaged := bytes.Clone(file)
	damaged[len(damaged)-30]++
	for name, file := range map[string][]byte{"1.txt": file, "damaged.txt": damaged} {
		var out bytes.Buffer
		if err := Print(&out, bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		compareGolden(t, name, out.Bytes())
	}
	var out bytes.Buffer
	if err := Print(&out, bytes.NewReader(file[:len(file)-20])); !errors.Is(err, io.ErrUnexpectedEOF) || !strings.Contains(out.String(), "slot 16383") {
		t.Errorf("torn: %v\n%s", err, out.String())
	}
	if err := Print(&out, strings.NewReader("REDIS0011")); !errors.Is(err, errNotSnapshot) {
		t.Error(err)
	}
	if err := Print(failingWriter{}, bytes.NewReader(file)); !errors.Is(err, errDisk) {
		t.Error(err)
	}
}

// FuzzReader decodes arbitrary bytes, either as a file or as a slot section with a valid checksum.
// Every decoded bucket must be within the bounds of its spec, and must encode and decode again
// without error.
func FuzzReader(f *testing.F) {
	file := write(f, true, oneOfEach())
	f.Add(file, false)
	head := len(fileWithSection(kindSlot, nil))
	f.Add(file[head:len(file)-20], true)
	f.Add([]byte{1, 1, 1, 0, 0, 1, 0, 1, 0x80, 0x94, 0xeb, 0xdc, 0x03, 1, 0, 0, 0, 0, 0}, true)
	f.Add(write(f, true, format2Slot(f)), false)
	for _, r := range format2Slot(f).Records {
		f.Add(payloadOf(f, r), true)
	}
	f.Fuzz(func(t *testing.T, data []byte, asSection bool) {
		if asSection {
			if len(data) > maxSection {
				return
			}
			data = fileWithSection(kindSlot2, data)
		}
		now := start - second
		f := read(bytes.NewReader(data), Since(now))
		for _, s := range f.slots {
			for i := range s.Records {
				if r := &s.Records[i]; !r.Gone {
					checkSane(t, r, now)
				}
			}
			// The decoded times refer to the reader's clock, so encode them with that clock.
			s.Written = now
			reloaded := read(bytes.NewReader(write(t, false, s)), sameClock)
			if len(reloaded.errs) > 0 || !errors.Is(reloaded.err, io.EOF) {
				t.Fatalf("written again: %v, %v", reloaded.errs, reloaded.err)
			}
		}
		_ = Print(io.Discard, bytes.NewReader(data))
	})
}

func checkSane(t *testing.T, r *state.Record, now int64) {
	t.Helper()
	if left := limit.Remaining(r.Spec, &r.Bucket, now); left < 0 || left > r.Spec.Capacity() {
		t.Errorf("%d remain: %s", left, formatRecord(r))
	}
	withDebt := r.Spec
	if storesDebt(r.Spec) {
		withDebt.Burst += r.Bucket.C
	}
	if fullIn := limit.FullIn(r.Spec, &r.Bucket, now); fullIn < 0 || fullIn > refill(withDebt) {
		t.Errorf("full in %d ns: %s", fullIn, formatRecord(r))
	}
	b := r.Bucket
	b.Reservations, _ = b.Reservations.Copy(r.Spec, now, 0)
	for i, e := range r.Bucket.Reservations.InFlight() {
		if req := (limit.Request{ID: e.ID, Cost: int64(i), End: i%2 == 0}); e.ID != 0 && r.Spec.Algorithm.Check(req) == nil {
			limit.Decide(r.Spec, r.Spec, &b, now, req)
		}
	}
	limit.Decide(r.Spec, r.Spec, &b, now, limit.Request{Cost: 1, AtMost: true})
}

// TestUpgrade loads a crashed data directory of each version byte. All buckets must load and
// survive a save in the current format. Add a directory for each new version, and never change
// existing ones.
func TestUpgrade(t *testing.T) {
	const known = "known.txt"
	if *rewrite {
		s := startServer(t, newMemFS(), start)
		s.fill(t, start)
		if err := s.saveAll(start); err != nil {
			t.Fatal(err)
		}
		s.take(t, "token-bucket-1", limit.TokenBucket, 5, start+second)
		s.take(t, "new", limit.SlidingWindow, 5, start+second)
		s.store.Reset([]byte("sliding-log-2"), start+second)
		s.Tick(start + second)
		dir := filepath.Join("testdata", fmt.Sprintf("upgrade-%d", formatVersion))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for name, file := range s.fs.names.All() {
			if err := os.WriteFile(filepath.Join(dir, name), file.Bytes(), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(filepath.Join(dir, known), []byte(listBuckets(s.store, start+second)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	versions, err := filepath.Glob(filepath.Join("testdata", "upgrade-*"))
	if err != nil || len(versions) != formatVersion {
		t.Fatalf("%q, %v: want one directory per format version", versions, err)
	}
	for _, dir := range versions {
		files, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		fs, want := newMemFS(), ""
		for _, f := range files {
			data, err := os.ReadFile(filepath.Join(dir, f.Name()))
			if err != nil {
				t.Fatal(err)
			}
			if f.Name() == known {
				want = string(data)
				continue
			}
			fs.put(f.Name(), data)
		}
		s := startServer(t, fs, start+second)
		if l := s.loaded; !l.Any || l.Clean || l.corrupt+l.torn+l.noRoom != 0 {
			t.Errorf("%s: %d corrupt, %d torn", dir, l.corrupt, l.torn)
		}
		if got := listBuckets(s.store, start+second); got != want {
			t.Errorf("%s:\n got %s\nwant %s", dir, got, want)
		}
		if err := s.Close(start + second); err != nil {
			t.Fatal(err)
		}
		if got := listBuckets(startServer(t, fs, start+second).store, start+second); got != want {
			t.Errorf("%s, after saving again:\n got %s\nwant %s", dir, got, want)
		}
	}
}

// listBuckets returns all buckets of a store as sorted lines.
func listBuckets(s *state.Store, now int64) string {
	var lines []string
	for key, text := range content(s, now) {
		lines = append(lines, key+": "+text+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}
