package faults_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// ownDisk puts a node's directory on a loop device of size MiB, which a test can fill, freeze or
// slow down without affecting other nodes. It returns the mount point.
func ownDisk(t *testing.T, n *harness.Node, size int64) (mounted string) {
	t.Helper()
	servertest.NeedRoot(t)
	file := filepath.Join(t.TempDir(), n.Name+".disk")
	mounted = t.TempDir()
	err := os.WriteFile(file, nil, 0o600)
	if err == nil {
		err = os.Truncate(file, size<<20)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, words := range [][]string{{"mkfs.ext4", "-q", "-m", "0", file}, {"mount", "-o", "loop", file, mounted}} {
		if text, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			servertest.Missing(t, "a loop device: %v\n%s", err, text)
		}
	}
	t.Cleanup(func() { // unmounts the disk after the servers have stopped
		if err := syscall.Unmount(mounted, 0); err != nil {
			t.Error(err)
		}
	})
	n.Dir = filepath.Join(mounted, "data")
	return mounted
}

// clusterOnDisks starts a cluster with one disk per node, and returns the disks by node name.
func clusterOnDisks(t *testing.T, size int64, flags ...string) (s *testCluster, disks map[string]string) {
	t.Helper()
	disks = map[string]string{}
	s = newTestCluster(t, func(_ int, n *harness.Node) { disks[n.Name] = ownDisk(t, n, size) }, flags...)
	return s, disks
}

// TestFaultDisksFull fills the disk of a follower, of the leader, and of two nodes. Policy writes go
// on, and each such node rejoins after a crash on its full disk. Acknowledged policy writes survive,
// and strict buckets (ONLOSS empty) never exceed their limit.
func TestFaultDisksFull(t *testing.T) {
	needsMinutes(t)
	s, disks := clusterOnDisks(t, 32, "--disk-reserve", "1mb")
	s.policy(t, strictly)
	made := map[string]int{"each": testLimit}
	for round, who := range []string{"follower", "leader", "two nodes"} {
		leader, term := s.leader(t), s.term(t)
		victims := s.Others(leader)[:1]
		switch who {
		case "leader":
			victims = []*harness.Node{leader}
		case "two nodes":
			victims = append(victims, leader)
		}
		survivors := slices.DeleteFunc(slices.Clone(s.Nodes), func(n *harness.Node) bool { return slices.Contains(victims, n) })
		load := call(t, s.Nodes, 6, "RL.CHECK "+s.ClientOf(t, victims[0]))
		for _, v := range victims {
			harness.FillFile(t, filepath.Join(disks[v.Name], "ballast"))
		}
		w := harness.StartWriterAt(t, survivors[0], 1000*round)
		servertest.Eventually(t, "writes go on", func() bool { return w.Count.Load() > 20 })
		w.Stop(t)
		if s.term(t)-term > 1 {
			t.Errorf("%s: full disks caused several elections", who)
		}
		for _, v := range victims {
			v.Kill(t)
			v.Start(t).ExpectReady(t)
		}
		for _, v := range victims {
			if err := os.Remove(filepath.Join(disks[v.Name], "ballast")); err != nil {
				t.Fatal(err)
			}
		}
		harness.WaitBalanced(t, s.Nodes)
		load.stopAndCheck(t, true)
		for name, limit := range w.Committed {
			made[name] = limit
		}
		for _, n := range s.Nodes {
			n.ExpectPolicies(t, made)
		}
	}
}

// freeze blocks a disk for some seconds. The disk thaws even if this process dies.
func freeze(t *testing.T, mounted string, seconds int) {
	t.Helper()
	const script = `fsfreeze --freeze "$0" && echo frozen && sleep "$1"; fsfreeze --unfreeze "$0"`
	cmd := exec.Command("sh", "-c", script, mounted, fmt.Sprint(seconds))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		_, err = out.Read(make([]byte, 16))
	}
	if err != nil {
		t.Fatalf("the disk cannot be frozen: %v", err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // wait for the disk to thaw before the servers are stopped
}

// TestFaultDiskHangs freezes the leader's disk. The leader serves its slots until a disk write times
// out. Then it lets other nodes take them over at once, even if the frozen disk keeps its process
// from exiting.
func TestFaultDiskHangs(t *testing.T) {
	needsMinutes(t)
	s, disks := clusterOnDisks(t, 64, "--disk-reserve", "1mb")
	s.policy(t, strictly)
	victim := s.leader(t)
	others, slots := s.Others(victim), s.SlotsOf(t, victim)
	load := call(t, s.Nodes, 6, "RL.CHECK "+s.ClientOf(t, victim))
	servertest.Eventually(t, "its keys are counted", func() bool { return load.ownerDecisions() > 100 })

	frozen, begun := s.now(), load.ownerDecisions()
	freeze(t, disks[victim.Name], 20)
	w := harness.StartWriter(t, others[0])
	servertest.Within(t, 4*time.Second, "its keys are counted while its disk hangs", func() bool { return load.ownerDecisions() > begun+200 })
	took := s.expectServed(t, victim, frozen, slots)
	t.Logf("the slots of a node whose disk hung were served by others after %s", took.Round(time.Millisecond))
	harness.WaitLeader(t, others...)
	victim.ExpectExit(t, "the disk has not answered for")
	victim.Start(t).ExpectReady(t)
	harness.WaitBalanced(t, s.Nodes)
	close(w.Quit)
	<-w.Done // ignore the policy writes that failed; another test checks their errors
	load.stopAndCheck(t, true)
	for _, n := range s.Nodes {
		n.ExpectPolicies(t, w.Committed)
	}
}

// TestFaultStopWhileDiskHangs sends SIGTERM to the leader while its disk is frozen. The leader
// cannot save its buckets, but must not delay the election of its successor.
func TestFaultStopWhileDiskHangs(t *testing.T) {
	needsMinutes(t)
	s, disks := clusterOnDisks(t, 64, "--disk-reserve", "1mb", "--drain-timeout", "1s")
	victim := s.leader(t)
	others := s.Others(victim)
	freeze(t, disks[victim.Name], 30)
	victim.Signal(t, syscall.SIGTERM)
	took := servertest.Within(t, 15*time.Second, "another node leads", func() bool {
		leader := others[0].Status(t)["leader"]
		return leader != victim.Name && leader != "" && leader == others[1].Status(t)["leader"]
	})
	t.Logf("another node led after %s", took.Round(time.Millisecond))
	victim.ExpectExit(t, "the disk has not answered for")
}

// slowDown limits a node's disk writes per second.
func slowDown(t *testing.T, n *harness.Node, mounted string, writes int) {
	t.Helper()
	var at syscall.Stat_t
	if err := syscall.Stat(mounted, &at); err != nil {
		t.Fatal(err)
	}
	group := filepath.Join("/sys/fs/cgroup/blkio", fmt.Sprintf("rlserver-test-%d", n.Cmd.Process.Pid))
	if err := os.Mkdir(group, 0o755); err != nil {
		t.Skipf("*** SKIPPED: writes cannot be slowed down here: %v", err)
	}
	t.Cleanup(func() { _ = os.Remove(group) })
	t.Cleanup(func() { // lift the write limit, which would slow down the node's shutdown
		_ = os.WriteFile(filepath.Join(group, "../cgroup.procs"), fmt.Append(nil, n.Cmd.Process.Pid), 0)
	})
	for file, text := range map[string]string{
		"blkio.throttle.write_iops_device": fmt.Sprintf("%d:%d %d", at.Dev>>8&0xfff, at.Dev&0xff, writes),
		"cgroup.procs":                     fmt.Sprint(n.Cmd.Process.Pid),
	} {
		if err := os.WriteFile(filepath.Join(group, file), []byte(text), 0); err != nil {
			t.Skipf("*** SKIPPED: writes cannot be slowed down here: %v", err)
		}
	}
}

// TestFaultDisksSlow limits the leader's disk, and then all disks, to 20 writes per second. Policy
// writes slow down, but decisions are unaffected, because leases do not wait for a disk.
func TestFaultDisksSlow(t *testing.T) {
	needsMinutes(t)
	s, disks := clusterOnDisks(t, 64, "--disk-reserve", "1mb")
	s.policy(t, strictly)
	made := map[string]int{"each": testLimit}
	leader := s.leader(t)
	for round, slow := range [][]*harness.Node{{leader}, s.Others(leader)} {
		lapses := s.expiredLeases(t)
		for _, n := range slow {
			slowDown(t, n, disks[n.Name], 20)
		}
		load := call(t, s.Nodes, 6, "RL.CHECK "+s.ClientOf(t, leader))
		w := harness.StartWriterAt(t, s.Others(leader)[0], 1000*round)
		begun := time.Now()
		servertest.Eventually(t, "some are written", func() bool { return w.Count.Load() > 5 && time.Since(begun) > 5*time.Second })
		w.Stop(t)
		load.stopAndCheck(t, true)
		for name, limit := range w.Committed {
			made[name] = limit
		}
		for _, n := range s.Nodes {
			n.ExpectPolicies(t, made)
		}
		// Tolerate one expired lease (a node's right to serve its slots), because the machine may be
		// busy. If renewing a lease waited for the slow disks, leases would expire constantly.
		if now := s.expiredLeases(t); now > lapses+1 {
			t.Errorf("%d leases expired", now-lapses)
		}
	}
}

// expiredLeases returns how many leases of the cluster have expired.
func (s *testCluster) expiredLeases(t *testing.T) (sum int) {
	t.Helper()
	for _, n := range s.Nodes {
		reply := n.Do(t, "RL.CLUSTER.STATUS")
		_, rest, _ := strings.Cut(reply, " lease ")
		_, rest, _ = strings.Cut(rest, "; ")
		var lapses int
		if _, err := fmt.Sscanf(rest, "%d lapses", &lapses); err != nil {
			t.Fatalf("%s: %v", reply, err)
		}
		sum += lapses
	}
	return sum
}

// TestFaultOldBuckets kills a node, charges its keys on their new owners, and restarts it with its
// outdated bucket files: intact, truncated or corrupted. Every charge counts exactly once, whichever
// node owns the slots afterwards.
func TestFaultOldBuckets(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		const keys, limit = 200, 1000
		s := newTestCluster(t, nil)
		victim := s.Nodes[0]
		left := limit
		take := func(through *harness.Node, cost int) {
			t.Helper()
			left -= cost
			c := harness.Dial(t, through.Addr, nil)
			for i := range keys {
				reply := c.Do(t, fmt.Sprintf("RL.ALLOW old-%d %d 366d COST %d", i, limit, cost))
				if !strings.HasPrefix(reply, fmt.Sprintf("[:1 :%d :%d ", limit, left)) {
					t.Fatalf("old-%d: %s, want %d remaining", i, reply, left)
				}
			}
		}
		random := rand.New(rand.NewPCG(1, 2))
		for _, damage := range []struct {
			name string
			do   func([]byte) []byte
		}{
			{"as they were", func(b []byte) []byte { return b }},
			{"torn", func(b []byte) []byte { return b[:len(b)-len(b)/3] }},
			{"full of garbage", func(b []byte) []byte {
				for i := range len(b) / 50 {
					b[i*50+random.IntN(50)] ^= 0x55
				}
				return b
			}},
		} {
			t.Log("the files are", damage.name)
			take(victim, 5)
			victim.Do(t, "RL.SAVE")
			// These charges are not in the snapshot. The journal and the replicas both get them before the kill.
			take(victim, 1)
			<-time.After(2 * time.Second)
			harness.WaitReplicated(t, servedWithin, s.Nodes...)
			slots := s.SlotsOf(t, victim)
			since := s.failNode(t, victim, syscall.SIGKILL)
			s.expectServed(t, victim, since, slots)
			servertest.Eventually(t, "the other nodes own all slots", func() bool { return s.Nodes[1].Status(t)["members_alive"] == "2" })
			take(s.Nodes[1], 10)

			files, err := filepath.Glob(filepath.Join(victim.Dir, "buckets", "*"))
			if err != nil || len(files) < 2 {
				t.Fatalf("%q, %v", files, err)
			}
			for _, file := range files {
				data, err := os.ReadFile(file)
				if err == nil {
					err = os.WriteFile(file, damage.do(data), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			victim.Start(t).ExpectReady(t)
			harness.WaitBalanced(t, s.Nodes)
			take(victim, 0)
		}
	})
}
