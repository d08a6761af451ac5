package persistence_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// remaining returns the remaining units of a key with a limit of 1,000 a day.
func remaining(t *testing.T, addr, key string) int {
	t.Helper()
	reply := harness.Dial(t, addr, nil).Do(t, "RL.ALLOW "+key+" 1000 1d COST 0")
	var allowed, limit, left int
	if _, err := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &limit, &left); err != nil {
		t.Fatalf("%s: %s", key, reply)
	}
	return left
}

func killServer(t *testing.T, s *harness.Server) {
	t.Helper()
	s.Signal(t, syscall.SIGKILL)
	<-s.Exited
	s.Err = nil // the kill is intended, so its exit error must not fail the test
}

// strictPolicy is the command that sets a strict policy for the client "login": after a possible
// data loss, such as a crash, its bucket has no units left.
const strictPolicy = "RL.POLICY.SET strict LIMIT 10 WINDOW 1d CLIENT login ONERROR closed ONLOSS empty FORCE"

func TestCleanRestartLosesNothing(t *testing.T) {
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir)
	c := harness.Dial(t, s.Addr, nil)
	for i := range 50 {
		c.Do(t, fmt.Sprintf("RL.ALLOW k%d 1000 1d COST %d", i, i+1))
	}
	c.Do(t, "RL.RESET k9")
	c.Do(t, strictPolicy)
	c.Do(t, "RL.CHECK login")
	s.Stop(t)
	for range 2 {
		s = harness.StartServer(t, "--dir", dir)
		for i := range 50 {
			want := 1000 - (i + 1)
			if i == 9 {
				want = 1000
			}
			if got := remaining(t, s.Addr, fmt.Sprintf("k%d", i)); got != want {
				t.Errorf("k%d: %d remain, want %d", i, got, want)
			}
		}
		if reply := harness.Dial(t, s.Addr, nil).Do(t, "RL.CHECK login PEEK"); !strings.HasPrefix(reply, "[:1 :10 :8 ") {
			t.Errorf("the strict key: %s", reply)
		}
		s.Stop(t)
	}
}

// TestKilledWithSyncAlways checks that with --sync always, every answered charge survives a kill.
// Buckets of policies with ONLOSS empty must still restart without units, whether the policy has
// ONERROR open or closed.
func TestKilledWithSyncAlways(t *testing.T) {
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir, "--sync", "always")
	harness.Dial(t, s.Addr, nil).Do(t, strictPolicy)
	harness.Dial(t, s.Addr, nil).Do(t, "RL.POLICY.SET mails LIMIT 10 WINDOW 1d CLIENT mailer ONERROR open ONLOSS empty FORCE")
	for i := range 5 {
		c := harness.Dial(t, s.Addr, nil)
		c.Do(t, "RL.ALLOW k 1000 1d COST 7")
		c.Do(t, "RL.CHECK login")
		c.Do(t, "RL.CHECK mailer")
		killServer(t, s)
		s = harness.StartServer(t, "--dir", dir, "--sync", "always")
		if got, want := remaining(t, s.Addr, "k"), 1000-7*(i+1); got != want {
			t.Fatalf("after %d kills %d remain, want %d", i+1, got, want)
		}
		for _, client := range []string{"login", "mailer"} {
			if reply := harness.Dial(t, s.Addr, nil).Do(t, "RL.CHECK "+client); !strings.HasPrefix(reply, "[:0 :10 :0 ") {
				t.Errorf("%s after a crash: %s", client, reply)
			}
		}
	}
}

// TestFlushOutlastsAKill checks that buckets that FLUSHALL deleted stay deleted.
func TestFlushOutlastsAKill(t *testing.T) {
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir)
	c := harness.Dial(t, s.Addr, nil)
	c.Do(t, "RL.ALLOW k 10 366d COST 10")
	c.Do(t, "RL.SAVE")
	if reply := c.Do(t, "FLUSHALL"); reply != "+OK" {
		t.Fatal(reply)
	}
	killServer(t, s)
	if got := remaining(t, harness.StartServer(t, "--dir", dir).Addr, "k"); got != 1000 {
		t.Errorf("%d remain, want all", got)
	}
}

// TestKilledUnderLoad kills the server at random times under load. The server may lose only the
// charges of the last second, plus 500 ms for a busy machine. A clean stop must lose nothing.
// RLSERVER_TEST_KILLS sets the number of kills (default 2).
func TestKilledUnderLoad(t *testing.T) {
	servertest.Long(t)
	const askers, room = 4, 500 * time.Millisecond
	dir, seed := t.TempDir(), rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	var ages []time.Duration // age of the oldest charge that each kill lost
	counted, lost := 0, 0
	s := harness.StartServer(t, "--dir", dir)
	often := harness.KillCount(t)
	for kill := range often {
		all := make([]harness.Counter, askers)
		var counting sync.WaitGroup
		for i := range all {
			all[i].Key = fmt.Sprintf("k%d-%d", kill, i)
			counting.Go(func() { all[i].Run(t, s.Addr) })
		}
		<-time.After(time.Duration(rng.Int64N(int64(2500 * time.Millisecond))))
		killed := time.Now()
		killServer(t, s)
		counting.Wait()

		s = harness.StartServer(t, "--dir", dir)
		known, oldest := make([]int, askers), time.Duration(0)
		for i, c := range all {
			known[i] = c.UsedUnits(t, s.Addr)
			counted, lost = counted+len(c.Answered), lost+len(c.Answered)-known[i]
			if known[i] > len(c.Answered)+1 { // the last request may have been charged but not answered
				t.Errorf("%s: %d units are known, %d were taken", c.Key, known[i], len(c.Answered))
			}
			if known[i] < len(c.Answered) {
				oldest = max(oldest, killed.Sub(c.Answered[known[i]]))
			}
		}
		if ages = append(ages, oldest); oldest > time.Second+room {
			t.Errorf("kill %d lost what was counted %s before", kill, oldest)
		}
		s.Stop(t)
		s = harness.StartServer(t, "--dir", dir)
		for i, c := range all {
			if got := c.UsedUnits(t, s.Addr); got != known[i] {
				t.Errorf("%s: %d units are known after a clean stop, %d before", c.Key, got, known[i])
			}
		}
	}
	slices.Sort(ages)
	t.Logf("%d kills, %d counted, %d lost; the oldest of them was counted %s before the kill (median), at most %s",
		often, counted, lost, ages[len(ages)/2].Round(time.Millisecond), ages[len(ages)-1].Round(time.Millisecond))
}

// TestBackup checks that a directory copied after RL.SAVE has all buckets, and that rlserver inspect
// shows them.
func TestBackup(t *testing.T) {
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir)
	c := harness.Dial(t, s.Addr, nil)
	c.Do(t, "RL.ALLOW saved 1000 1d COST 400")
	if reply := c.Do(t, "RL.SAVE"); reply != "+OK" {
		t.Fatal(reply)
	}
	info := c.Do(t, "INFO persistence")
	for _, want := range []string{"loading:0", "rdb_last_bgsave_status:ok", "aof_last_write_status:ok", "buckets_saves:1"} {
		if !strings.Contains(info, want) {
			t.Errorf("INFO lacks %s: %s", want, info)
		}
	}
	_, metrics := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "", "")
	for _, want := range []string{
		"loading 0", "stopped 0", "saves_total 1", "failures_total 0", "damaged_total 0",
	} {
		if !strings.Contains(metrics, "\nrlserver_disk_"+want+"\n") {
			t.Errorf("the metrics have no line rlserver_disk_%s", want)
		}
	}
	copied := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	s.Stop(t)
	files, err := filepath.Glob(filepath.Join(copied, "buckets", "*.snapshot"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	if got := servertest.Run(t, harness.ServerCommand(t, "inspect", files[0])); got.Exit != 0 || !strings.Contains(got.Stdout, "saved") {
		t.Errorf("%+v", got)
	}
	s = harness.StartServer(t, "--dir", copied)
	if got := remaining(t, s.Addr, "saved"); got != 600 {
		t.Errorf("%d remain", got)
	}
}

// TestBucketsCannotBeKept checks that the server exits at startup and prints the reason if it cannot
// create the directory for its bucket files.
func TestBucketsCannotBeKept(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "buckets"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	got := servertest.Run(t, harness.ServerCommand(t, "--dir", dir, "--addr", "127.0.0.1:0", "--admin-addr", ""))
	if got.Exit != 1 || !strings.Contains(got.Stderr, "cannot create the bucket directory") {
		t.Errorf("%+v", got)
	}
}
