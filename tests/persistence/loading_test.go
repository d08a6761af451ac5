package persistence_test

import (
	"bufio"
	"hash/maphash"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

// longJournal writes a journal (the file of bucket changes) below dir that is slow to load, so that
// a test can observe a loading server. All its records say that the key "k" has used one unit.
func longJournal(t *testing.T, dir string) {
	t.Helper()
	store := newStore(t)
	now := time.Now().UnixNano()
	spec := limit.Spec{Algorithm: limit.TokenBucket, Limit: 1000, Window: 30 * 24 * int64(time.Hour), Burst: 1000}
	if _, err := store.Decide([]byte("k"), spec, limit.Request{Cost: 1}, now); err != nil {
		t.Fatal(err)
	}
	slot := snapshot.Slot{Slot: state.Slot([]byte("k")), Written: now}
	store.Records(slot.Slot, now, func(_ int64, records []state.Record) {
		for range 1000 {
			slot.Records = append(slot.Records, records...)
		}
		for i := range slot.Records {
			slot.Records[i].Key = []byte("k") // the record's key is valid only in this callback
		}
	})
	buckets := filepath.Join(dir, "buckets")
	if err := os.Mkdir(buckets, 0o700); err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(buckets, "buckets-000001.journal"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	out := bufio.NewWriter(file)
	w, err := snapshot.NewWriter(out, snapshot.Header{Written: now, Number: 1})
	if err != nil {
		t.Fatal(err)
	}
	copies := 2000
	if harness.Race() {
		copies = 300 // the race detector makes loading about ten times slower
	}
	for range copies {
		if err := w.Slot(&slot); err != nil {
			t.Fatal(err)
		}
	}
	if err := out.Flush(); err != nil {
		t.Fatal(err)
	}
}

// TestWhileLoading checks a node that is still loading buckets from disk. Over HTTP, it must report
// that it is alive but not ready. It answers requests for loaded keys, delays requests for other
// keys until they are loaded, and rejects commands that need all keys, such as DBSIZE.
func TestWhileLoading(t *testing.T) {
	dir := t.TempDir()
	longJournal(t, dir)
	addr, door := servertest.FreeAddr(t), servertest.FreeAddr(t) // chosen here, because the test connects before the server logs them
	cmd := harness.ServerCommand(t, "--dir", dir, "--addr", addr, "--admin-addr", door, "--log-format", "json")
	s := &harness.Server{Log: harness.NewServerLog(), Addr: addr, AdminAddr: door}
	cmd.Stderr = s.Log
	s.Process = servertest.Start(t, cmd)
	t.Cleanup(func() { s.Stop(t) })

	waiting := time.NewTicker(time.Millisecond)
	defer waiting.Stop()
	for begun := time.Now(); ; <-waiting.C {
		if conn, err := net.Dial("tcp", door); err == nil {
			conn.Close()
			break
		}
		if time.Since(begun) > servertest.Timeout {
			t.Fatalf("nobody serves HTTP\n%s", s.Log)
		}
	}
	expectDiskMetrics(t, s, "loading 1")
	for path, want := range map[string]int{"/readyz": http.StatusServiceUnavailable, "/healthz": http.StatusOK} {
		if status, body := servertest.HTTPGet(t, "http://"+door+path, "", ""); status != want {
			t.Errorf("%s: status %d %s", path, status, body)
		}
	}
	other, reply := harness.Dial(t, addr, nil), ""
	servertest.Eventually(t, "the disk state is known", func() bool {
		reply = other.Do(t, "RL.ALLOW other 10 1d")
		return !strings.HasPrefix(reply, "-LOADING")
	})
	if !strings.HasPrefix(reply, "[:1 :10 :9 ") {
		t.Errorf("RL.ALLOW of a key whose slot is loaded: %s", reply)
	}
	if reply := other.Do(t, "DBSIZE"); reply != ":2" && !strings.HasPrefix(reply, "-LOADING rlserver is starting: the node is loading buckets from disk") {
		t.Errorf("DBSIZE: %s", reply)
	}
	harness.Dial(t, addr, nil).Expect(t, "RL.ALLOW k 1000 30d COST 0", "[:1 :1000 :999 ")
	s.ExpectLog(t, "ready")
	expectDiskMetrics(t, s, "loading 0")
	other.Expect(t, "DBSIZE", ":2")
}

func newStore(t *testing.T) *state.Store {
	t.Helper()
	seed := maphash.MakeSeed()
	store, err := state.New(state.Config{
		MaxMemory: 1 << 20, Collect: state.ForDisk, SweepIdle: time.Minute, Rand: rand.Uint64,
		Hash: func(key []byte) uint64 { return maphash.Bytes(seed, key) },
	})
	if err != nil {
		t.Fatal(err)
	}
	return store
}
