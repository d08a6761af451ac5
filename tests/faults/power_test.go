package faults_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// powerCluster is a set of nodes on simulated disks that drop unsynced data at a power loss. It
// records the acknowledged writes, to check that they survive.
type powerCluster struct {
	nodes  []*harness.Node
	disks  map[string]*volatileDisk // by the nodes' names
	random *rand.Rand
	loads  int // number of calls of load so far

	mu     sync.Mutex
	raised []*raisedPolicy
	used   map[string]int // acknowledged charges by key
}

// raisedPolicy is a policy whose limit one client raises in steps of one, so that the limit shows
// which write was the last to survive a power loss.
type raisedPolicy struct {
	name           string
	limit, version int  // the values that the server last acknowledged or returned
	open           bool // the next raise of the limit was sent, but its outcome is unknown
}

// The number of keys that the load charges, and their limit.
const (
	pluggedKeys  = 1000
	pluggedLimit = 1_000_000 // per year, so that nothing refills during a test
)

func newPowerCluster(random *rand.Rand) *powerCluster {
	return &powerCluster{disks: map[string]*volatileDisk{}, random: random, used: map[string]int{}}
}

// attachDisk adds a node to p, and puts its directory on a disk that can simulate a power loss.
func (p *powerCluster) attachDisk(t *testing.T, n *harness.Node) {
	t.Helper()
	disk := newVolatileDisk(t)
	n.Dir = filepath.Join(disk.dir, "data")
	p.disks[n.Name] = disk
	p.nodes = append(p.nodes, n)
}

// cutPower simulates a power loss of the given nodes at the same time: it kills them, and drops
// unsynced data from their disks.
func (p *powerCluster) cutPower(t *testing.T, victims ...*harness.Node) {
	t.Helper()
	for _, n := range victims {
		n.Signal(t, syscall.SIGKILL)
		p.disks[n.Name].failAfterSyncs(0) // a sync in flight is lost
	}
	for _, n := range victims {
		_ = n.Wait(t) // an exit error is expected, because the process was killed
		p.disks[n.Name].losePower(t, p.random)
	}
}

// load sets policies and charges keys through all nodes in the background, and records what they
// acknowledge. It runs until the nodes fail or end is called.
func (p *powerCluster) load(t *testing.T) (end func()) {
	t.Helper()
	var writers sync.WaitGroup
	stop := make(chan struct{})
	p.loads++
	for _, n := range p.nodes {
		c, err := n.Connect()
		if err != nil {
			t.Fatal(err)
		}
		random := rand.New(rand.NewPCG(p.random.Uint64(), 1))
		writers.Go(func() {
			defer c.Close()
			for i, more := 0, true; more; i++ {
				more = p.raise(t, c, fmt.Sprintf("%s-%d-%d", n.Name, p.loads, i), random, stop)
			}
		})
	}
	return func() {
		close(stop)
		writers.Wait()
	}
}

// raise alternately raises a policy's limit and charges keys, until a write has an
// unknown outcome. It returns false if the node has failed or the load is stopped.
func (p *powerCluster) raise(t *testing.T, c *harness.Client, name string, random *rand.Rand, stop <-chan struct{}) bool {
	t.Helper()
	r := &raisedPolicy{name: name}
	p.mu.Lock()
	p.raised = append(p.raised, r)
	p.mu.Unlock()
	for !r.open {
		select {
		case <-stop:
			return false
		default:
		}
		r.open = true
		reply, err := c.Try(fmt.Sprintf("RL.POLICY.SET %s LIMIT %d WINDOW 1s CLIENT %s", name, r.limit+1, name))
		switch _, failed := fmt.Sscanf(reply, ":%d", &r.version); {
		case failed == nil:
			r.limit++
			r.open = false
		case isRefusal(reply):
			r.open = false // the policy must be unchanged
		case err == nil && !harness.IsDocumentedWriteError(reply):
			t.Errorf("%s: %s", name, reply)
		}
		for range 20 {
			key := fmt.Sprintf("key-%d", random.IntN(pluggedKeys))
			if err == nil {
				reply, err = c.Try(fmt.Sprintf("RL.ALLOW %s %d 366d", key, pluggedLimit))
			}
			if err == nil && strings.HasPrefix(reply, "[:1 ") {
				p.mu.Lock()
				p.used[key]++
				p.mu.Unlock()
			}
		}
		if err != nil {
			return false
		}
	}
	return true
}

// matches reports whether a reply to RL.POLICY.GET shows the last acknowledged limit and version. It
// also accepts the result of a later write whose outcome was unknown, and then updates r to it.
func (r *raisedPolicy) matches(reply string) bool {
	var limit, version int
	words := strings.Fields(strings.Trim(reply, "[]"))
	for i := 0; i+1 < len(words); i += 2 {
		switch words[i] {
		case "limit":
			_, _ = fmt.Sscan(words[i+1], &limit) // an error leaves 0, which fails the comparison
		case "version":
			_, _ = fmt.Sscanf(words[i+1], ":%d", &version)
		}
	}
	if r.open && limit == r.limit+1 && version > r.version {
		r.limit, r.version, r.open = limit, version, false
	}
	return limit == r.limit && version == r.version
}

// expectAll waits until all nodes have all acknowledged policies. It fails the test if a node has
// logged a file as unreadable, because a power loss must not look like a damaged disk.
func (p *powerCluster) expectAll(t *testing.T) {
	t.Helper()
	for _, n := range p.nodes {
		c, err := n.Connect()
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range p.raised {
			servertest.Eventually(t, fmt.Sprintf("%s has %+v", n.Name, *r), func() bool { return r.matches(c.Do(t, "RL.POLICY.GET "+r.name)) })
		}
		c.Close()
		if log := n.Log.String(); strings.Contains(log, "cannot be read") {
			t.Errorf("%s found damage:\n%s", n.Name, log)
		}
	}
}

// seeded returns a random number generator. Set RLSERVER_TEST_SEED to repeat an earlier sequence.
func seeded(t *testing.T) *rand.Rand {
	t.Helper()
	seed := rand.Uint64()
	if text := os.Getenv(soakSeed); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%s=%d", soakSeed, seed)
	return rand.New(rand.NewPCG(seed, 1))
}

// singleNode bootstraps a single node on a disk whose power fails after the given number of
// syncs.
func singleNode(t *testing.T, random *rand.Rand, syncs int) (*powerCluster, *harness.Node) {
	t.Helper()
	p, n := newPowerCluster(random), harness.NewNode(t, "n1")
	n.SecretFile = ""
	n.Flags = []string{"--sync", "always"}
	p.attachDisk(t, n)
	p.disks[n.Name].failAfterSyncs(syncs)
	return p, n.Start(t)
}

// TestFaultPowerAtFirst cuts the power at each sync of a node's first start. The next
// start must succeed.
func TestFaultPowerAtFirst(t *testing.T) {
	needsMinutes(t)
	random := seeded(t)
	for syncs, more := 0, true; more; syncs++ {
		more = false // a subtest that skips or cannot start the node ends the loop
		t.Run(fmt.Sprintf("after %d syncs", syncs), func(t *testing.T) {
			p, n := singleNode(t, random, syncs)
			servertest.Eventually(t, "it gets there", func() bool {
				isReady := strings.Contains(n.Log.String(), `"msg":"ready"`)
				more = !isReady && p.disks[n.Name].powerFailed()
				return isReady || more
			})
			p.cutPower(t, n)
			n.Start(t).ExpectReady(t)
		})
	}
}

// TestFaultPowerAlone repeatedly cuts the power of a node that syncs before it replies.
// Everything that it acknowledged survives.
func TestFaultPowerAlone(t *testing.T) {
	needsMinutes(t)
	p, n := singleNode(t, seeded(t), math.MaxInt)
	n.ExpectReady(t)
	lose := func() {
		end := p.load(t)
		<-time.After(time.Duration(100+p.random.IntN(900)) * time.Millisecond)
		p.cutPower(t, n)
		end()
		n.Start(t).ExpectReady(t)
		p.expectAll(t)
		p.expectUsed(t, n)
	}
	stop := func() {
		n.Signal(t, syscall.SIGTERM)
		if err := n.Wait(t); err != nil {
			t.Fatal(err)
		}
	}
	for range 8 {
		lose()
	}
	t.Logf("%d policies and %d keys exist", len(p.raised), len(p.used))

	// After the buckets are removed, the node starts a new directory.
	stop()
	if err := os.RemoveAll(filepath.Join(n.Dir, "buckets")); err != nil {
		t.Fatal(err)
	}
	clear(p.used)
	n.Start(t).ExpectReady(t)
	lose()

	// Recovering a cluster replaces the Raft log with a Raft snapshot.
	stop()
	if r := servertest.Run(t, harness.ServerCommand(t, "cluster", "recover", "--dir", n.Dir)); r.Exit != 0 {
		t.Fatal(r.Stderr)
	}
	p.disks[n.Name].losePower(t, p.random)
	n.Start(t).ExpectReady(t)
	p.expectAll(t)
}

// expectUsed checks that the node still counts every acknowledged charge of the load as used.
func (p *powerCluster) expectUsed(t *testing.T, n *harness.Node) {
	t.Helper()
	c := harness.Dial(t, n.Addr, nil)
	for key, used := range p.used {
		reply := c.Do(t, fmt.Sprintf("RL.ALLOW %s %d 366d COST 0", key, pluggedLimit))
		var allowed, limit, left int
		if _, err := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &limit, &left); err != nil || left > pluggedLimit-used {
			t.Fatalf("%s: %s after %d were taken", key, reply, used)
		}
	}
}

// TestFaultDiskLies cuts the power of a disk that ignores syncs, to prove that the power tests can
// detect lost data. The node must refuse to start, or lack an acknowledged policy write. The test
// tries up to ten disks, because such a disk can keep its data by chance.
func TestFaultDiskLies(t *testing.T) {
	needsMinutes(t)
	random := seeded(t)
	for try := range 10 {
		if diskLies(t, random) {
			return
		}
		t.Logf("disk %d kept all acknowledged writes", try+1)
	}
	t.Error("no disk that lied was noticed")
}

func diskLies(t *testing.T, random *rand.Rand) (noticed bool) {
	t.Helper()
	p, n := singleNode(t, random, math.MaxInt)
	n.ExpectReady(t)
	p.disks[n.Name].ignoreSyncs()
	end := p.load(t)
	<-time.After(time.Second)
	p.cutPower(t, n)
	end()
	n.Start(t)
	servertest.Eventually(t, "it is ready, or ends", func() bool {
		select {
		case <-n.Exited:
			return true
		default:
			return strings.Contains(n.Log.String(), `"msg":"ready"`)
		}
	})
	if !strings.Contains(n.Log.String(), `"msg":"ready"`) {
		n.ExpectExit(t, "restore")
		return true
	}
	n.ExpectReady(t)
	c := harness.Dial(t, n.Addr, nil)
	return slices.ContainsFunc(p.raised, func(r *raisedPolicy) bool { return !r.matches(c.Do(t, "RL.POLICY.GET "+r.name)) })
}

// TestFaultPowerLost cuts the power of one node or of all three. Acknowledged policy writes survive,
// and no strict bucket (ONLOSS empty) exceeds its limit.
func TestFaultPowerLost(t *testing.T) {
	needsMinutes(t)
	p := newPowerCluster(seeded(t))
	s := newTestCluster(t, func(_ int, n *harness.Node) { p.attachDisk(t, n) })
	s.policy(t, strictly)
	for round := range 4 {
		victims := s.Nodes
		if round%2 == 1 {
			victims = []*harness.Node{s.Nodes[p.random.IntN(3)]}
		}
		strict := call(t, s.Nodes, 12, fmt.Sprintf("RL.CHECK client-%d", round))
		end := p.load(t)
		<-time.After(time.Duration(500+p.random.IntN(1500)) * time.Millisecond)
		p.cutPower(t, victims...)
		for _, n := range victims {
			n.Start(t)
		}
		for _, n := range victims {
			n.ExpectReady(t)
		}
		end()
		harness.WaitBalanced(t, s.Nodes)
		strict.stopAndCheck(t, true)
		p.expectAll(t)
		t.Logf("%d nodes lost power: %d policies are everywhere", len(victims), len(p.raised))
	}
}
