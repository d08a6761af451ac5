package persistence_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// onSmallDisk puts a node's whole directory on a disk of 8 MiB. It returns a function that takes all
// free space, and one that gives it back.
func onSmallDisk(t *testing.T, n *harness.Node) (fill, free func()) {
	t.Helper()
	disk := t.TempDir()
	harness.MountTmpfs(t, disk, 8<<20)
	n.Dir, n.Flags = filepath.Join(disk, "data"), []string{"--disk-reserve", "0"}
	var ballast []string
	fill = func() {
		ballast = append(ballast, filepath.Join(disk, fmt.Sprint("ballast-", len(ballast))))
		harness.FillFile(t, ballast[len(ballast)-1])
	}
	free = func() {
		for _, name := range ballast {
			if err := os.Remove(name); err != nil {
				t.Fatal(err)
			}
		}
		ballast = nil
	}
	return fill, free
}

// setPolicies sets 64 policies of a few hundred bytes at once, and adds those that succeed to made. It
// returns one of the other replies, or "".
func setPolicies(n *harness.Node, made map[string]int) (failure string) {
	var mu sync.Mutex
	var all sync.WaitGroup
	round := rand.Uint64()
	for i := range 64 {
		all.Go(func() {
			name := fmt.Sprintf("p%x-%d", round, i)
			reply, err := n.Try(fmt.Sprintf("RL.POLICY.SET %s LIMIT 5 WINDOW 1s CLIENT %s%0230d", name, name, 0))
			mu.Lock()
			defer mu.Unlock()
			if strings.HasPrefix(reply, ":") {
				made[name] = 5
			} else {
				failure = fmt.Sprint(reply, err)
			}
		})
	}
	all.Wait()
	return failure
}

// setUntilRefused sets policies until one is refused because the disk of n1 is full.
func setUntilRefused(t *testing.T, through *harness.Node, made map[string]int) {
	t.Helper()
	const want = "the disk of node n1 is full (no space left on device); nothing was changed"
	for reply := ""; !strings.HasPrefix(reply, "-TRYAGAIN ") || !strings.Contains(reply, want); {
		// A stalled machine may cause the other documented errors.
		if reply = setPolicies(through, made); reply != "" && !harness.IsDocumentedWriteError(reply) || len(made) > 10_000 {
			t.Fatalf("after %d policies: %s", len(made), reply)
		}
	}
}

// A node whose disk another program has filled takes changes while it has spare space, and then
// refuses them. It keeps deciding, starts again, and works as before once there is space.
func TestPoliciesOnFullDisk(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "n1")
	n.SecretFile = ""
	fill, free := onSmallDisk(t, n)
	n.Start(t).ExpectReady(t)
	n.Stop(t)
	// The node-id file of an earlier release may name no feature level, and must grow on the full disk.
	nodeID := filepath.Join(n.Dir, "node-id")
	if err := os.Truncate(nodeID, 41); err != nil {
		t.Fatal(err)
	}
	fill()
	n.Start(t).ExpectReady(t)
	c := harness.Dial(t, n.Addr, nil)
	c.Expect(t, "RL.ALLOW k 10 1h ID a", "[:1 ")
	c.Expect(t, "RL.POLICY.SET block LIMIT 0 WINDOW 1s CLIENT bad EXPIRES 1h", ":")
	if text, err := os.ReadFile(nodeID); !strings.Contains(string(text), "feature level") {
		t.Errorf("node-id has %q, %v", text, err)
	}
	made := map[string]int{}
	setUntilRefused(t, n, made)
	for range 3 {
		c = harness.Dial(t, n.Addr, nil)
		c.Expect(t, "RL.CHECK bad", "[:0 ")
		c.Expect(t, "RL.ALLOW k 10 1h", "[:1 ")
		n.Kill(t)
		fill()
		n.Start(t).ExpectReady(t)
	}
	free()
	harness.Dial(t, n.Addr, nil).Expect(t, "RL.POLICY.DEL block", ":1")
	n.ExpectPolicies(t, made)
}

// The leader refuses changes with the cause, also through another node. As a follower, the same node
// falls behind when its spare space is used up, and catches up later. It never stops deciding.
func TestClusterWithAFullDisk(t *testing.T) {
	t.Parallel()
	full := harness.NewNode(t, "n1")
	fill, free := onSmallDisk(t, full)
	nodes := harness.Bootstrap(t, full, harness.NewNode(t, "n2"), harness.NewNode(t, "n3"))
	harness.WaitBalanced(t, nodes)
	fill()
	made := map[string]int{}
	if leader, others := harness.WaitLeader(t, nodes...); leader == full { // it is, unless the machine stalled
		setUntilRefused(t, others[0], made)
	}
	full.Kill(t)
	leader, _ := harness.WaitLeader(t, nodes[1:]...)
	full.Start(t).ExpectReady(t)

	servertest.Eventually(t, "the follower cannot append", func() bool {
		setPolicies(leader, made)
		return strings.Contains(full.Log.String(), "the disk of node n1 is full")
	})
	harness.Dial(t, full.Addr, nil).Expect(t, "RL.ALLOW k 10 1h", "[:1 ")
	free()
	servertest.Eventually(t, "changes succeed", func() bool { return setPolicies(leader, made) == "" })
	full.ExpectPolicies(t, made)
}

// A start on a full disk must still cancel the mark of the clean stop before it. Otherwise strict buckets
// would get their old units back after a crash.
func TestStartOnFullDisk(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "n1")
	n.SecretFile = ""
	fill, _ := onSmallDisk(t, n)
	n.Start(t).ExpectReady(t)
	countKeys(t, n.Server, 10)
	n.Do(t, strictPolicy)
	n.Stop(t)
	for _, want := range []string{"[:1 ", "[:0 "} {
		fill()
		n.Start(t).ExpectReady(t)
		expectCounts(t, n.Server, 10, 1)
		harness.Dial(t, n.Addr, nil).Expect(t, "RL.CHECK login", want)
		n.Kill(t)
	}
}
