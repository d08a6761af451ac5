package persistence_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// damage is one way to corrupt the Raft log.
type damage struct {
	name string
	do   func([]byte) []byte
}

const pageSize = 4096 // bytes in one page of the Raft log's database file

func truncated(name string, size int) damage {
	return damage{"truncated to " + name, func(b []byte) []byte { return b[:size] }}
}

func zeroed(page int) damage {
	return damage{fmt.Sprintf("page %d zeroed", page), func(b []byte) []byte {
		clear(b[page*pageSize : (page+1)*pageSize])
		return b
	}}
}

func flipped(name string, at int, bit byte) damage {
	return damage{fmt.Sprintf("bit %d of byte %d (%s) flipped", bit, at, name), func(b []byte) []byte {
		b[at] ^= 1 << bit
		return b
	}}
}

// damages returns ways to corrupt the Raft log file whose content is whole: truncating it, zeroing
// or flipping a bit in each used page, and flipping a bit just after the given policy name, to
// change that policy's limit.
func damages(whole []byte, policy string) []damage {
	all := []damage{
		truncated("nothing", 0), truncated("100 bytes", 100), truncated("a page", pageSize),
		truncated("a half", len(whole)/2/pageSize*pageSize), truncated("all but a page", len(whole)-pageSize),
	}
	random := rand.New(rand.NewPCG(1, 2)) //nolint:gosec // the same in each run
	for page := range len(whole) / pageSize {
		if len(bytes.Trim(whole[page*pageSize:(page+1)*pageSize], "\x00")) == 0 {
			continue
		}
		all = append(all, zeroed(page), flipped("head", page*pageSize+random.IntN(64), byte(random.IntN(8))),
			flipped("any", page*pageSize+random.IntN(pageSize), byte(random.IntN(8))))
	}
	for at := 0; ; {
		i := bytes.Index(whole[at:], []byte(policy))
		if i < 0 {
			return all
		}
		at += i + len(policy)
		all = append(all, flipped("behind a name", at+1, 0), flipped("behind a name", at+3, 0))
	}
}

// outcome starts a node with a damaged Raft log, and reports whether the node became ready.
// Otherwise the node must exit with code 1, without a panic, and advise restoring a backup.
func outcome(t *testing.T, n *harness.Node, name string, more ...string) (runs bool) {
	t.Helper()
	n.Start(t, more...)
	servertest.Eventually(t, name+": it is ready, or ends", func() bool {
		select {
		case <-n.Exited:
			return true
		default:
			line, _ := n.Log.Take("ready")
			runs = line != nil
			n.Addr, n.BusAddr = harness.LogField(line, "addr"), harness.LogField(line, "bus-addr")
			return runs
		}
	})
	if runs {
		return true
	}
	_ = n.Wait(t)
	text := n.Log.String()
	if code := n.Cmd.ProcessState.ExitCode(); code != 1 || !strings.Contains(text, "restore the directory from a backup") || strings.Contains(text, "goroutine ") {
		t.Errorf("%s: it ended with code %d, without advice on repair:\n%s", name, code, text)
	}
	return false
}

// readRaftLog reads the Raft log of a stopped node.
func readRaftLog(t *testing.T, n *harness.Node) []byte {
	t.Helper()
	whole, err := os.ReadFile(logFile(n))
	if err != nil {
		t.Fatal(err)
	}
	return whole
}

func logFile(n *harness.Node) string { return filepath.Join(n.Dir, "raft", "log.db") }

func replaceLog(t *testing.T, n *harness.Node, with []byte) {
	t.Helper()
	if err := os.WriteFile(logFile(n), with, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedLogAlone damages the Raft log of a standalone node. The node must either exit and
// advise restoring a backup, or start with all policies intact.
func TestDamagedLogAlone(t *testing.T) {
	n := harness.NewNode(t, "n1")
	n.SecretFile = ""
	n.Start(t).ExpectReady(t)
	limits := map[string]int{}
	for i := range 30 {
		name := fmt.Sprintf("policy-%02d", i)
		limits[name] = 1000 + i
		n.SetPolicy(t, name, limits[name])
	}
	servertest.Eventually(t, "it has noted its cluster", func() bool {
		_, err := os.Stat(filepath.Join(n.Dir, "cluster-id"))
		return err == nil
	})
	n.Kill(t)
	kept := t.TempDir() + "/kept"
	if err := os.CopyFS(kept, os.DirFS(n.Dir)); err != nil {
		t.Fatal(err)
	}
	whole := readRaftLog(t, n)
	ran := 0
	all := damages(whole, "policy-07")
	for _, d := range all {
		if err := os.RemoveAll(n.Dir); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(n.Dir, os.DirFS(kept)); err != nil {
			t.Fatal(err)
		}
		replaceLog(t, n, d.do(bytes.Clone(whole)))
		if !outcome(t, n, d.name) {
			continue
		}
		ran++
		for name, limit := range limits {
			if !n.HasPolicy(name, limit) {
				reply, err := n.Try("RL.POLICY.GET " + name)
				t.Errorf("%s: the node started, and for %s it returns %s %v", d.name, name, reply, err)
				break
			}
		}
		n.Kill(t)
	}
	t.Logf("of %d corruptions of %d bytes, %d were harmless", len(all), len(whole), ran)
}

// TestDamagedLogOfThree damages the Raft log of one of three nodes. That node must exit with advice
// on repair or start with intact policies, while the cluster continues. The test then repairs it:
// after RL.NODE.REMOVE and the deletion of its data directory, the node must join again.
func TestDamagedLogOfThree(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	nodes := harness.ThreeNodes(t)
	leader, others := harness.WaitLeader(t, nodes...)
	n, stays := others[0], others[1]
	limits := map[string]int{}
	for i := range 10 {
		name := fmt.Sprintf("policy-%02d", i)
		limits[name] = 1000 + i
		leader.SetPolicy(t, name, limits[name])
	}
	n.ExpectPolicies(t, limits)
	n.Kill(t)
	whole := readRaftLog(t, n)
	last := len(whole)/pageSize - 1
	for len(bytes.Trim(whole[last*pageSize:], "\x00")) == 0 {
		last--
	}
	text := bytes.LastIndex(whole, []byte("policy-07")) + len("policy-07")
	for _, d := range []damage{
		truncated("nothing", 0), truncated("a half", len(whole)/2/pageSize*pageSize), zeroed(0), zeroed(3), zeroed(last),
		flipped("behind a name", text+1, 0), flipped("behind a name", text+3, 0),
	} {
		replaceLog(t, n, d.do(bytes.Clone(whole)))
		if outcome(t, n, d.name, "--join", leader.BusAddr) {
			t.Logf("%s: it runs", d.name)
			n.ExpectPolicies(t, limits)
			n.Kill(t)
		}
	}
	replaceLog(t, n, whole[:0])
	n.Start(t).ExpectExit(t, "the file is missing or empty, but this node belongs to cluster")

	stays.Do(t, "RL.NODE.REMOVE "+n.Name)
	if err := os.RemoveAll(n.Dir); err != nil {
		t.Fatal(err)
	}
	n.Start(t, "--join", leader.BusAddr).ExpectReady(t)
	n.ExpectPolicies(t, limits)
	limits["new"] = 5
	n.SetPolicy(t, "new", 5)
	for _, one := range nodes {
		one.ExpectPolicies(t, limits)
	}
}
