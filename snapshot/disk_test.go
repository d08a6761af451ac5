package snapshot

import (
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

func newStore(tb testing.TB) *state.Store {
	tb.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	s, err := state.New(state.Config{
		Collect: state.ForDisk,
		Rand:    r.Uint64,
		Hash: func(key []byte) uint64 {
			h := fnv.New64a()
			h.Write(key)
			return h.Sum64() * 0x9e3779b97f4a7c15
		},
	})
	if err != nil {
		tb.Fatal(err)
	}
	return s
}

// server is a test fixture that combines a store, its Disk and the reported events.
type server struct {
	*Disk
	store  *state.Store
	fs     *memFS
	loaded loadResult
	events []string
}

// loadResult holds the result of Open and the counters after all slots are loaded.
type loadResult struct {
	Found

	records, noRoom, torn, corrupt int64
	missing                        int // number of slots for which Load reported lost buckets
}

// open opens the Disk and loads all slots.
func (s *server) open(c Config, now int64) (err error) {
	if s.Disk, s.loaded.Found, err = Open(c, now); err != nil {
		return err
	}
	for slot := range uint16(state.Slots) {
		if !s.Load(slot, now) {
			s.loaded.missing++
		}
	}
	s.Loaded()
	got, l := s.Stats(), &s.loaded
	l.records, l.noRoom, l.torn, l.corrupt = got.Loaded, got.NoRoom, got.Torn, got.Corrupt
	return nil
}

func (s *server) recordEvent(format string, args ...any) {
	s.events = append(s.events, fmt.Sprintf(format, args...))
}

func (s *server) config() Config {
	return Config{FS: s.fs, Store: s.store, Node: "node-1", Events: Events{
		Torn:    func(file string, at int64) { s.recordEvent("torn %s %d", file, at) },
		Corrupt: func(file string, err error) { s.recordEvent("corrupt %s: %v", file, err) },
		Aside:   func(file, as string) { s.recordEvent("aside %s %s", file, as) },
		Stopped: func(err error) { s.recordEvent("stopped: %v", err) },
		Resumed: func() { s.recordEvent("resumed") },
		Saved:   func(file string, _, records int64) { s.recordEvent("saved %s %d", file, records) },
	}}
}

// startServer starts a server with a new store and loads the files in fs.
func startServer(tb testing.TB, fs *memFS, now int64, change ...func(*Config)) *server {
	tb.Helper()
	s := &server{store: newStore(tb), fs: fs}
	c := s.config()
	for _, f := range change {
		f(&c)
	}
	if err := s.open(c, now); err != nil {
		tb.Fatal(err)
	}
	return s
}

// slowSpec returns a spec that refills too slowly to affect a test.
func slowSpec(a limit.Algorithm) limit.Spec {
	return limit.Spec{Algorithm: a, Limit: 1000, Window: 300 * day, Burst: 1000}
}

func (s *server) take(tb testing.TB, key string, a limit.Algorithm, n, now int64) {
	tb.Helper()
	if _, err := s.store.Decide([]byte(key), slowSpec(a), limit.Request{Cost: n}, now); err != nil {
		tb.Fatal(err)
	}
}

// ticks calls Tick at 20 ms steps, often enough to complete a pending snapshot. It returns the time
// of the last Tick.
func (s *server) ticks(now int64) int64 {
	for range 2 * state.Slots / compactionSlots {
		now += 20 * ms
		s.Tick(now)
	}
	return now
}

// content returns all buckets and data loss times of a store as comparable strings.
func content(s *state.Store, now int64) map[string]string {
	all := map[string]string{}
	for slot := range uint16(state.Slots) {
		s.Records(slot, now, func(lossAt int64, records []state.Record) {
			if lossAt != 0 {
				all[fmt.Sprint(slot)] = fmt.Sprint(lossAt)
			}
			for i := range records {
				r := &records[i]
				all[fmt.Sprintf("%d %q %t", slot, r.Key, r.Policy)] = formatRecord(r)
			}
		})
	}
	return all
}

func sameContent(tb testing.TB, got, want map[string]string) {
	tb.Helper()
	for key, text := range want {
		if got[key] != text {
			tb.Errorf("%s is\n%q, want\n%q", key, got[key], text)
		}
	}
	for key := range got {
		if want[key] == "" {
			tb.Errorf("%s should not be there", key)
		}
	}
}

// fill creates 102 buckets that cover all algorithms and kinds, and marks a data loss in slot 9.
func (s *server) fill(tb testing.TB, now int64) {
	tb.Helper()
	for _, a := range rateAlgorithms() {
		for i := range int64(20) {
			s.take(tb, fmt.Sprintf("%s-%d", a, i), a, 1+i, now-day+i)
			s.take(tb, fmt.Sprintf("%s-%d", a, i), a, 1, now)
		}
	}
	asks := []state.Ask{
		{Slot: 7, Key: []byte("strict"), Spec: slowSpec(0), Strict: true},
		{Slot: 8, Key: []byte("policy"), Spec: slowSpec(0)},
	}
	if _, err := s.store.DecideAll(asks, limit.Request{Cost: 3}, now, make([]limit.Decision, 2)); err != nil {
		tb.Fatal(err)
	}
	s.store.Lose(9, now-second)
}

func (s *server) expectFiles(tb testing.TB, want ...string) {
	tb.Helper()
	names, err := s.fs.List()
	if err != nil || strings.Join(names, " ") != strings.Join(want, " ") {
		tb.Errorf("files %q, %v, want %q", names, err, want)
	}
}

func (s *server) expectEvents(tb testing.TB, want ...string) {
	tb.Helper()
	if got := strings.Join(s.events, "\n"); got != strings.Join(want, "\n") {
		tb.Errorf("got events\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
	s.events = nil
}

func TestCleanStop(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	if s.loaded.Any || s.loaded.Clean {
		t.Errorf("in an empty directory: %+v", s.loaded)
	}
	s.fill(t, start)
	want := content(s.store, start)
	if err := s.Close(start); err != nil {
		t.Fatal(err)
	}
	s.expectFiles(t, "buckets-000002.snapshot")
	s.expectEvents(t, "saved buckets-000002.snapshot 102")

	reloaded := startServer(t, s.fs, start)
	if l := reloaded.loaded; !l.Any || !l.Clean || l.records != 102 || l.noRoom+l.torn+l.corrupt != 0 {
		t.Errorf("%t %t %d records", l.Any, l.Clean, l.records)
	}
	sameContent(t, content(reloaded.store, start), want)
	reloaded.expectFiles(t, "buckets-000002.snapshot", "buckets-000003.journal")

	// The clean-shutdown mark is valid for only one start, so a later crash is detected.
	if startServer(t, reloaded.fs.crash(rand.New(rand.NewPCG(1, 1))), start).loaded.Clean {
		t.Error("clean after a crash")
	}
}

func TestKill(t *testing.T) {
	for _, policy := range []SyncPolicy{0, SyncAlways} {
		s := startServer(t, newMemFS(), start, func(c *Config) { c.Sync = policy })
		s.fill(t, start)
		now := start + second
		s.Tick(now)
		s.take(t, "more", limit.TokenBucket, 5, now)
		s.store.Reset([]byte("token-bucket-3"), now)
		want := content(s.store, now)
		s.Tick(now + 10*ms)
		if policy != SyncAlways {
			if n := s.Stats().JournalRecords; n != 102 {
				t.Errorf("%d records after a second, want 102", n)
			}
			s.Tick(now + second)
		}
		s.take(t, "lost", limit.TokenBucket, 5, now)
		if got := s.Stats(); got.JournalRecords != 104 || got.Syncs < 3 || got.JournalBytes < 2000 {
			t.Errorf("%d: %+v", policy, got)
		}
		reloaded := startServer(t, s.fs.crash(rand.New(rand.NewPCG(1, 1))), now+second)
		if l := reloaded.loaded; !l.Any || l.Clean || l.corrupt+l.noRoom != 0 {
			t.Errorf("%d: found %t, clean %t, %d corrupt", policy, l.Any, l.Clean, l.corrupt)
		}
		sameContent(t, content(reloaded.store, now), want)
	}
}

func TestSyncPeriod(t *testing.T) {
	for _, every := range []int64{100 * ms, second, 300 * second} {
		s := startServer(t, newMemFS(), start, func(c *Config) { c.Sync = SyncPolicy(every) })
		s.take(t, "a", limit.TokenBucket, 1, start)
		s.Tick(start + every - ms)
		if n := s.Stats().JournalRecords; n != 0 {
			t.Errorf("every %d ms: written too early", every/ms)
		}
		s.Tick(start + every)
		if n := s.Stats().JournalRecords; n != 1 {
			t.Errorf("every %d ms: %d records after that, want 1", every/ms, n)
		}
	}
}

func TestWithoutSync(t *testing.T) {
	s := startServer(t, newMemFS(), start, func(c *Config) { c.Sync = SyncOff })
	before := s.Stats().Syncs
	s.fill(t, start)
	s.Tick(start + second)
	if got := s.Stats(); got.Syncs != before || got.JournalRecords != 102 {
		t.Errorf("%+v", got)
	}
}

func TestNothingChangedNothingWritten(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	s.fill(t, start)
	s.Tick(start + second)
	s.ops()
	for i := range int64(100) {
		s.take(t, "token-bucket-1", limit.TokenBucket, 1000, start)
		s.Tick(start + second + i*second)
	}
	if n := s.ops(); n > 0 {
		t.Errorf("denials caused %d file operations", n)
	}
}

// ops returns the number of modifying file operations since the last call.
func (s *server) ops() int {
	n := s.fs.ops
	s.fs.ops = 0
	return n
}

// When the journal outgrows the snapshot, a new snapshot replaces both while requests continue. A
// crash during the compaction loses no synced change.
func TestCompaction(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	now := start
	long := strings.Repeat("k", 2000)
	for i := 0; s.Stats().JournalBytes <= compactionRatio*minSnapshotSize; i++ {
		for n := range 400 {
			s.take(t, fmt.Sprintf("key-%d-%d%s", i, n, long), limit.TokenBucket, 1, now)
		}
		now += second
		s.Tick(now)
	}
	r := rand.New(rand.NewPCG(3, 4))
	for i := range 3 * state.Slots / compactionSlots {
		s.take(t, fmt.Sprintf("key-0-%d%s", i, long), limit.TokenBucket, 1, now)
		s.store.Reset(fmt.Appendf(nil, "key-1-%d%s", i, long), now)
		s.take(t, fmt.Sprintf("key-new-%d", i), limit.SlidingLog, 1, now)
		now += second
		s.Tick(now)
		if i == 20 { // crash in the middle of the compaction
			sameContent(t, content(startServer(t, s.fs.crash(r), now).store, now), content(s.store, now))
		}
	}
	s.expectFiles(t, "buckets-000002.journal", "buckets-000002.snapshot")
	if got := s.Stats(); got.Saves != 1 {
		t.Errorf("%+v", got)
	}
	sameContent(t, content(startServer(t, s.fs, now).store, now), content(s.store, now))
}

// With SyncAlways, replies wait for Tick, so one Tick writes only a few slots of a new snapshot.
func TestCompactionWithSyncAlways(t *testing.T) {
	s := startServer(t, newMemFS(), start, func(c *Config) { c.Sync = SyncAlways })
	s.compactSoon = true
	s.Tick(start)
	if s.compaction == nil || s.compaction.next == 0 || s.compaction.next > 100 {
		t.Errorf("%+v", s.compaction)
	}
}

// All changes are durable when Save returns, even if a compaction was already in progress.
func TestSaveIsComplete(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for before := range 3 {
		s := startServer(t, newMemFS(), start)
		now := start + second
		s.Tick(now)
		s.compactSoon = true
		for range before * 10 {
			now += ms
			s.Tick(now)
		}
		s.fill(t, now)
		if err := s.saveAll(now); err != nil {
			t.Fatal(err)
		}
		sameContent(t, content(startServer(t, s.fs.crash(r), now).store, now), content(s.store, now))
	}
	s := startServer(t, newMemFS(), start)
	s.take(t, "k", limit.TokenBucket, 1, start)
	if err := s.BeginSave(start); err != nil || s.Stats().Saves != 0 {
		t.Errorf("%v, %+v", err, s.Stats())
	}
	if s.ticks(start); s.Stats().Saves != 1 {
		t.Errorf("Tick did not finish the snapshot: %+v", s.Stats())
	}
	s.fs.fail = errDisk
	if err := s.saveAll(start); !errors.Is(err, errDisk) {
		t.Error(err)
	}
	s.fs.fail = nil
	if err := s.saveAll(start); err != nil || s.Stats().Stopped {
		t.Errorf("%v, %+v", err, s.Stats())
	}
}

// A compaction after startup deletes the journals that repeated crashes left behind.
func TestCompactionAfterRestart(t *testing.T) {
	fs, now := newMemFS(), start
	for i := range int64(5) {
		s := startServer(t, fs, now)
		s.take(t, "k", limit.TokenBucket, 1, now)
		now += second
		s.Tick(now)
		if d, ok := s.store.Inspect([]byte("k"), now); !ok || d.Remaining != 999-i {
			t.Errorf("start %d: %+v", i, d)
		}
	}
	s := startServer(t, fs, now)
	s.ticks(now)
	s.expectFiles(t, "buckets-000011.journal", "buckets-000011.snapshot") // each restart uses two file numbers
}

func TestTornTail(t *testing.T) {
	for name, tail := range map[string][]byte{
		"half a section": {kindSlot, 100, 1, 2, 3},
		"zeros":          make([]byte, 1000),
		"half zeros":     append([]byte{kindSlot, 100, 1, 2, 3}, make([]byte, 1000)...),
	} {
		s := startServer(t, newMemFS(), start)
		s.fill(t, start)
		s.Tick(start + second)
		want := content(s.store, start)
		size, _ := s.fs.Size("buckets-000001.journal")
		s.fs.file("buckets-000001.journal").WriteAt(tail, int(size))

		reloaded := startServer(t, s.fs, start+second)
		reloaded.expectEvents(t, fmt.Sprintf("torn buckets-000001.journal %d", size))
		if l := reloaded.loaded; l.torn != 1 || l.corrupt != 0 || reloaded.Stats().Torn != 1 {
			t.Errorf("%s: %d torn, %d corrupt", name, l.torn, l.corrupt)
		}
		sameContent(t, content(reloaded.store, start), want)
		startServer(t, reloaded.fs, start+second).expectEvents(t)
	}
}

// If a snapshot or journal is truncated at any byte, the server loads the data before the cut and
// reports an unclean shutdown. A second start loads the same data.
func TestFilesCutAtEveryByte(t *testing.T) {
	servertest.Long(t)
	s := startServer(t, newMemFS(), start)
	for _, a := range []limit.Algorithm{limit.TokenBucket, limit.SlidingLog} {
		s.take(t, a.String(), a, 1, start)
	}
	if err := s.saveAll(start); err != nil {
		t.Fatal(err)
	}
	saved := content(s.store, start)
	for _, a := range []limit.Algorithm{limit.TokenBucket, limit.SlidingLog} {
		s.take(t, a.String(), a, 10, start)
	}
	s.Tick(start + second)
	now, all := start+second, content(s.store, start+second)
	names, _ := s.fs.List()
	for _, name := range names {
		isJournal := strings.HasSuffix(name, journalSuffix)
		whole := s.fs.file(name).Bytes()
		for n := range whole {
			fs := newMemFS()
			for _, other := range names {
				fs.put(other, bytes.Clone(s.fs.file(other).Bytes()))
			}
			fs.put(name, bytes.Clone(whole[:n]))
			reloaded := startServer(t, fs, now)
			l, got := reloaded.loaded, content(reloaded.store, now)
			if l.Clean || isJournal == (l.corrupt > 0) {
				t.Fatalf("%s cut at %d of %d: clean %t, %d corrupt", name, n, len(whole), l.Clean, l.corrupt)
			}
			for key, text := range got {
				if text != all[key] && text != saved[key] {
					t.Fatalf("%s cut at %d: %s is %s", name, n, key, text)
				}
			}
			if isJournal && len(got) != len(all) {
				t.Fatalf("%s cut at %d: %d keys, want %d", name, n, len(got), len(all))
			}
			sameContent(t, content(startServer(t, fs, now).store, now), got)
		}
	}
}

func TestDamagedFilesAreKept(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	s.fill(t, start)
	now := start + second
	s.Tick(now)
	if err := s.Close(now); err != nil {
		t.Fatal(err)
	}
	all := content(s.store, now)
	s.fs.file("buckets-000002.snapshot").Bytes()[200]++

	reloaded := startServer(t, s.fs, now)
	if l := reloaded.loaded; l.Clean || l.corrupt != 1 || l.records >= 102 || l.records < 95 {
		t.Errorf("clean %t, %d corrupt, %d records", l.Clean, l.corrupt, l.records)
	}
	left := content(reloaded.store, now)
	for key, text := range left {
		if all[key] != text {
			t.Errorf("%s is %q, want %q", key, text, all[key])
		}
	}
	reloaded.expectFiles(t, "buckets-000002.snapshot", "buckets-000003.journal")
	now = reloaded.ticks(now)
	reloaded.expectFiles(t, "buckets-000002.snapshot.damaged", "buckets-000004.journal", "buckets-000004.snapshot")
	if events := strings.Join(reloaded.events, "\n"); !strings.Contains(events, "corrupt buckets-000002.snapshot: ") ||
		!strings.Contains(events, "aside buckets-000002.snapshot buckets-000002.snapshot.damaged") {
		t.Error(events)
	}
	sameContent(t, content(startServer(t, reloaded.fs, now).store, now), left)
}

// Damage in the middle of a journal is not mistaken for an incomplete last write. The later
// sections are loaded, and the file is kept as .damaged.
func TestDamagedJournal(t *testing.T) {
	for what, damage := range map[string]func(section []byte){
		"a byte":            func(section []byte) { section[len(section)-5]++ },
		"the length":        func(section []byte) { copy(section[1:], "\xff\xff\xff\xff\x01") },
		"all of the length": func(section []byte) { copy(section[1:], strings.Repeat("\xff", 10)) },
	} {
		s := startServer(t, newMemFS(), start)
		const name = "buckets-000001.journal"
		begin, _ := s.fs.Size(name)
		s.take(t, "a", limit.TokenBucket, 1, start)
		now := start + second
		s.Tick(now)
		end, _ := s.fs.Size(name)
		for _, key := range []string{"b", "c"} {
			s.take(t, key, limit.TokenBucket, 1, now)
			now += second
			s.Tick(now)
		}
		damage(s.fs.file(name).Bytes()[begin:end])

		reloaded := startServer(t, s.fs, now)
		if l := reloaded.loaded; l.corrupt != 1 || l.torn != 0 || l.records != 2 {
			t.Errorf("%s: %d corrupt, %d torn, %d records", what, l.corrupt, l.torn, l.records)
		}
		reloaded.ticks(now)
		reloaded.expectFiles(t, name+".damaged", "buckets-000003.journal", "buckets-000003.snapshot")
	}
}

// A crash may persist the end of the last journal write but not its start. Open truncates that
// write and reports no damage.
func TestJournalWrittenInPart(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	s.take(t, "a", limit.TokenBucket, 1, start)
	now := start + second
	s.Tick(now)
	size, _ := s.fs.Size("buckets-000001.journal")
	for _, key := range []string{"b", "c", "d"} {
		s.take(t, key, limit.TokenBucket, 1, now)
	}
	now += second
	s.Tick(now)
	s.fs.file("buckets-000001.journal").Bytes()[size+5]++

	reloaded := startServer(t, s.fs, now)
	reloaded.expectEvents(t, fmt.Sprintf("torn buckets-000001.journal %d", size))
	if l := reloaded.loaded; l.corrupt != 0 || l.records != 1 {
		t.Errorf("%d corrupt, %d records", l.corrupt, l.records)
	}
	startServer(t, reloaded.fs, now).expectEvents(t)
}

// Completely unreadable files do not prevent a start, and are kept as .damaged.
func TestUnreadableFiles(t *testing.T) {
	for _, data := range []string{"", "RLSNAP", "RLSNAP\x02", "something else", "RLSNAP\x01\x02\x00\x00\x00\x00\x00"} {
		fs := newMemFS()
		for i := range uint64(5) {
			fs.put(fileName(i, snapshotSuffix)+damagedSuffix, []byte("old"))
		}
		fs.put(fileName(9, snapshotSuffix), []byte(data))
		fs.put(fileName(10, snapshotSuffix)+tempSuffix, []byte(data))
		fs.put(fileName(11, journalSuffix), bytes.Repeat([]byte("garbage"), 100))
		fs.put("raft.db", nil)
		s := startServer(t, fs, start)
		if l := s.loaded; !l.Any || l.Clean || l.corrupt != 2 {
			t.Errorf("%q: found %t, clean %t, %d corrupt", data, l.Any, l.Clean, l.corrupt)
		}
		s.ticks(start)
		s.expectFiles(t, "buckets-000004.snapshot.damaged", "buckets-000009.snapshot.damaged", "buckets-000011.journal.damaged",
			"buckets-000013.journal", "buckets-000013.snapshot", "raft.db")
	}
}

// Decisions continue while the disk is full, and all changes are saved once space is available.
func TestFullDisk(t *testing.T) {
	s := startServer(t, newMemFS(), start, func(c *Config) { c.Reserve = 1000 })
	s.fill(t, start)
	now := start + second
	s.Tick(now)
	s.fs.fail = errDisk
	s.fill(t, now)
	now += second
	s.Tick(now)
	s.expectEvents(t, "stopped: no space left on device")
	if got := s.Stats(); !got.Stopped || got.Failures != 1 {
		t.Errorf("%+v", got)
	}
	s.ops()
	s.fill(t, now)
	s.store.Reset([]byte("token-bucket-7"), now)
	s.Tick(now + second)
	if n := s.ops(); n > 0 {
		t.Errorf("%d file operations before the retry delay ended", n)
	}
	now += retryAfter
	s.Tick(now)
	if n := s.ops(); n == 0 {
		t.Error("no retry after the delay")
	}
	s.expectEvents(t)
	s.fs.fail, s.fs.space = nil, 1500 // writes succeed again, but disk space is scarce
	now += retryAfter
	s.fs.space = 900
	s.Tick(now)
	s.expectEvents(t)
	s.fs.space = 1 << 20
	now += retryAfter
	s.Tick(now)
	s.expectEvents(t, "resumed")
	if got := s.Stats(); got.Stopped || got.Failures != 1 {
		t.Errorf("%+v", got)
	}
	now = s.ticks(now)
	s.expectEvents(t, "saved buckets-000003.snapshot 101")
	sameContent(t, content(startServer(t, s.fs, now).store, now), content(s.store, now))
}

func TestReserveIsKept(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	s.fs.space = DefaultReserve - 1
	s.fill(t, start)
	now := start + second
	s.Tick(now)
	s.expectEvents(t, fmt.Sprintf("stopped: the disk is full except for the reserved space: %d bytes are free", DefaultReserve-1))

	// A snapshot that does not fit on the disk is postponed, and the journal continues.
	s = startServer(t, newMemFS(), start)
	s.fs.space = DefaultReserve + 1000
	s.snapshotBytes, s.compactSoon = 2000, true
	for range 5 {
		s.take(t, "k", limit.TokenBucket, 1, now)
		now += second
		s.Tick(now)
	}
	s.expectEvents(t)
	if got := s.Stats(); got.JournalRecords != 5 || got.Saves != 0 {
		t.Errorf("%+v", got)
	}
}

func TestCloseOnFullDisk(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	s.fill(t, start)
	now := start + second
	s.Tick(now)
	s.fs.fail = errDisk
	if err := s.Close(now); !errors.Is(err, errDisk) {
		t.Error(err)
	}
	s.fs.fail = nil
	reloaded := startServer(t, s.fs, now)
	if reloaded.loaded.Clean {
		t.Error("clean without a snapshot")
	}
	sameContent(t, content(reloaded.store, now), content(s.store, now))
}

// An oversized key is skipped, and the other keys of its slot are still written.
func TestTooLongKey(t *testing.T) {
	s := startServer(t, newMemFS(), start)
	long := state.Ask{Slot: 7, Key: bytes.Repeat([]byte("k"), maxKey+1), Spec: slowSpec(0)}
	other := state.Ask{Slot: 7, Key: []byte("other"), Spec: slowSpec(0)}
	if _, err := s.store.DecideAll([]state.Ask{long, other}, limit.Request{Cost: 1}, start, make([]limit.Decision, 2)); err != nil {
		t.Fatal(err)
	}
	s.Tick(start + second)
	if got := s.Stats(); got.Stopped || got.JournalRecords != 1 {
		t.Errorf("%+v", got)
	}
	if err := s.Close(start + second); err != nil {
		t.Errorf("%v, %+v", err, s.Stats())
	}
}

func TestStoreMustCollect(t *testing.T) {
	store, err := state.New(state.Config{Hash: func([]byte) uint64 { return 1 }, Rand: func() uint64 { return 1 }})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := Open(Config{FS: newMemFS(), Store: store}, start); err == nil {
		t.Error("a store without change tracking was accepted")
	}
}

func TestMetaIsKept(t *testing.T) {
	meta := func(c *Config) {
		c.Meta = func(slot uint16) (version, sequence uint64) { return uint64(slot) + 1, 7 }
	}
	s := startServer(t, newMemFS(), start, meta)
	s.store.Lose(3, start)
	s.Tick(start + second)
	reloaded := startServer(t, s.fs, start+second)
	if got := reloaded.loaded.Slots; got[3] != (SlotState{4, 7}) || got[4] != (SlotState{}) || reloaded.store.LossAt(3) != start {
		t.Errorf("%v %v, lost at %d", got[3], got[4], reloaded.store.LossAt(3))
	}
	if err := s.Close(start + second); err != nil {
		t.Fatal(err)
	}
	if got := startServer(t, s.fs, start).loaded.Slots; got[3] != (SlotState{4, 7}) || got[16383] != (SlotState{16384, 7}) {
		t.Errorf("%v %v", got[3], got[16383])
	}
}

func TestRefillDuringDowntime(t *testing.T) {
	spec := limit.Spec{Limit: 100, Window: 100 * second, Burst: 100}
	s := startServer(t, newMemFS(), start)
	if _, err := s.store.Decide([]byte("k"), spec, limit.Request{Cost: 50}, start); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(start + 10*second); err != nil {
		t.Fatal(err)
	}
	for after, want := range map[int64]int64{0: 60, 5 * second: 65, 40 * second: 100, -400 * day: 60} {
		now := start + 10*second + after
		d, _ := startServer(t, s.fs.crash(rand.New(rand.NewPCG(1, 1))), now).store.Decide([]byte("k"), spec, limit.Request{}, now)
		if d.Remaining != want {
			t.Errorf("after %d s %d remain, want %d", after/second, d.Remaining, want)
		}
	}
}

// TestDir checks journaling and crash recovery on the real file system.
func TestDir(t *testing.T) {
	dir := Dir(t.TempDir())
	s := &server{store: newStore(t)}
	if err := s.open(Config{FS: dir, Store: s.store, Node: "n", Reserve: 1}, start); err != nil {
		t.Fatal(err)
	}
	for i := range 1000 {
		s.take(t, fmt.Sprintf("k%d", i), limit.TokenBucket, 1, start)
	}
	s.Tick(start + second)
	if got := s.Stats(); got.Stopped || got.JournalRecords != 1000 {
		t.Fatalf("%+v", got)
	}
	// Truncate the journal, as if the process had been killed during a write.
	journal := fileName(1, journalSuffix)
	size, err := dir.Size(journal)
	if err == nil {
		err = dir.Truncate(journal, size-3)
	}
	if err != nil {
		t.Fatal(err)
	}
	reloaded := &server{store: newStore(t)}
	err = reloaded.open(Config{FS: dir, Store: reloaded.store, Node: "n", Reserve: 1}, start)
	if l := reloaded.loaded; err != nil || l.torn != 1 || l.records < 990 || l.Clean {
		t.Fatalf("%+v %d torn, %d records", err, l.torn, l.records)
	}
	if err := errors.Join(s.Close(start), reloaded.Close(start)); err != nil {
		t.Fatal(err)
	}
}
