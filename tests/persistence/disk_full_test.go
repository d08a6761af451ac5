package persistence_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// countKeys charges one unit to each of n keys. All must be allowed.
func countKeys(t *testing.T, s *harness.Server, n int) {
	t.Helper()
	c := harness.Dial(t, s.Addr, nil)
	for i := range n {
		c.Expect(t, fmt.Sprintf("RL.ALLOW k%d 1000 30d", i), "[:1 ")
	}
}

// expectCounts checks that each of the n keys that countKeys charges has used exactly the given
// units. Their window of 30 days refills nothing during a test.
func expectCounts(t *testing.T, s *harness.Server, n, units int) {
	t.Helper()
	c := harness.Dial(t, s.Addr, nil)
	want := fmt.Sprintf("[:1 :1000 :%d ", 1000-units)
	for i := range n {
		if reply := c.Do(t, fmt.Sprintf("RL.ALLOW k%d 1000 30d COST 0", i)); !strings.HasPrefix(reply, want) {
			t.Fatalf("k%d: %s, want %s", i, reply, want)
		}
	}
}

// expectStopped checks that the server log, INFO and the metrics report that the server has stopped
// writing buckets to disk. The reason in the server log and in INFO must contain why.
func expectStopped(t *testing.T, s *harness.Server, why string) {
	t.Helper()
	if line := s.ExpectLog(t, harness.LogJournalStopped); !strings.Contains(line["err"].(string), why) {
		t.Errorf("the log says %s, want %s", line["err"], why)
	}
	info := harness.Dial(t, s.Addr, nil).Do(t, "INFO persistence")
	for _, want := range []string{"aof_last_write_status:err", "buckets_stopped:", why, "buckets_failures:1\r\n"} {
		if !strings.Contains(info, want) {
			t.Errorf("INFO lacks %q: %s", want, info)
		}
	}
	expectDiskMetrics(t, s, "stopped 1", "failures_total 1")
}

// expectResumed checks that the server resumes writing to disk within 15 seconds, saves all buckets,
// and no longer reports an error. Call it right after freeing disk space.
func expectResumed(t *testing.T, s *harness.Server) {
	t.Helper()
	freed := time.Now()
	s.ExpectLog(t, harness.LogJournalResumed)
	if took := time.Since(freed); took > 15*time.Second {
		t.Errorf("writing resumed only after %s", took)
	}
	s.ExpectLog(t, "saved")
	info := harness.Dial(t, s.Addr, nil).Do(t, "INFO persistence")
	if !strings.Contains(info, "aof_last_write_status:ok") || strings.Contains(info, "buckets_stopped") {
		t.Errorf("INFO says that nothing is written: %s", info)
	}
	expectDiskMetrics(t, s, "stopped 0", "failures_total 1")
}

func expectDiskMetrics(t *testing.T, s *harness.Server, want ...string) {
	t.Helper()
	_, metrics := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "", "")
	for _, w := range want {
		if !strings.Contains(metrics, "\nrlserver_disk_"+w+"\n") {
			t.Errorf("the metrics have no line rlserver_disk_%s", w)
		}
	}
}

// TestFullDisk lets the disk run full while the server writes buckets. Charges written before that
// must survive a crash. If space is freed and writing resumes before the crash, all charges must.
func TestFullDisk(t *testing.T) {
	t.Parallel() // the test mostly waits: the server retries a failed write after ten seconds
	const keys = 1000
	dir := harness.SmallDisk(t, 8<<20)
	args := []string{"--dir", dir, "--disk-reserve", "0"}
	s := harness.StartServer(t, args...)
	countKeys(t, s, keys)
	harness.Dial(t, s.Addr, nil).Expect(t, "RL.SAVE", "+OK")
	s.ExpectLog(t, "saved")
	free := harness.FillDisk(t, dir, 8<<10) // leaves 8 KiB, enough for only some of the changed buckets
	countKeys(t, s, keys)
	expectStopped(t, s, "no space left on device")
	countKeys(t, s, keys)
	expectCounts(t, s, keys, 3)
	harness.Dial(t, s.Addr, nil).Expect(t, "RL.SAVE", "-ERR")
	free()
	expectResumed(t, s)
	killServer(t, s)
	s = harness.StartServer(t, args...)
	expectCounts(t, s, keys, 3)

	// Crash while the disk is full. Only some keys lose their last charge.
	harness.Dial(t, s.Addr, nil).Expect(t, "RL.SAVE", "+OK") // save now, so that no background save changes the free space later
	free = harness.FillDisk(t, dir, 8<<10)
	countKeys(t, s, keys)
	expectStopped(t, s, "")
	killServer(t, s)
	free()
	s = harness.StartServer(t, args...)
	c, found := harness.Dial(t, s.Addr, nil), 0
	for i := range keys {
		reply := c.Do(t, fmt.Sprintf("RL.ALLOW k%d 1000 30d COST 0", i))
		switch {
		case strings.HasPrefix(reply, "[:1 :1000 :996 "):
			found++
		case !strings.HasPrefix(reply, "[:1 :1000 :997 "):
			t.Fatalf("k%d after a crash: %s", i, reply)
		}
	}
	t.Logf("after a crash %d of %d keys have their last count", found, keys)
}

// TestDiskAtReserve checks that the server stops writing buckets when less disk space than
// --disk-reserve is free. A clean stop may use that reserved space, so it loses nothing. The server
// must start again on that disk, and resume writing when space is freed.
func TestDiskAtReserve(t *testing.T) {
	t.Parallel()
	const keys = 1000
	dir := harness.SmallDisk(t, 16<<20)
	args := []string{"--dir", dir, "--disk-reserve", "8mb"}
	s := harness.StartServer(t, args...)
	countKeys(t, s, keys)
	free := harness.FillDisk(t, dir, 4<<20)
	countKeys(t, s, keys)
	const why = "the disk is full except for the reserved space"
	expectStopped(t, s, why)
	countKeys(t, s, keys)
	harness.Dial(t, s.Addr, nil).Expect(t, "RL.SAVE", "-ERR")
	s.Stop(t)
	s = harness.StartServer(t, args...)
	expectCounts(t, s, keys, 3)
	countKeys(t, s, keys)
	s.Log.Rewind() // search the log from its start: the write error may precede the "ready" line
	expectStopped(t, s, why)
	free()
	expectResumed(t, s)
	killServer(t, s)
	s = harness.StartServer(t, args...)
	expectCounts(t, s, keys, 4)
}
