package faults_test

import (
	"encoding/binary"
	"hash/crc32"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	damagedFinding  = " has a damaged copy of the cluster state"
	disputedFinding = ", and no majority agrees"
)

// damageLog replaces commands in the Raft log of a stopped node, and gives their entries valid checksums.
func damageLog(t *testing.T, n *harness.Node, replace func(raftfsm.Command) raftfsm.Command) {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := raftboltdb.NewBoltStore(filepath.Join(n.Dir, "raft", "log.db"))
	check(err)
	defer store.Close()
	last, err := store.LastIndex()
	check(err)
	for index := uint64(1); index <= last; index++ {
		var entry raft.Log
		check(store.GetLog(index, &entry))
		if entry.Type != raft.LogCommand {
			continue
		}
		id, command, err := raftfsm.Decode(entry.Data)
		check(err)
		entry.Data = raftfsm.Encode(id, replace(command))
		head := append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, index), entry.Term), byte(entry.Type))
		sum := crc32.Checksum(append(head, entry.Data...), crc32.MakeTable(crc32.Castagnoli))
		entry.Extensions = binary.BigEndian.AppendUint32(nil, sum)
		check(store.StoreLog(&entry))
	}
}

// insteadOfNodeAdd replaces the entry of RL.NODE.ADD.
func insteadOfNodeAdd(wrong raftfsm.Command) func(raftfsm.Command) raftfsm.Command {
	return func(c raftfsm.Command) raftfsm.Command {
		if _, ok := c.(raftfsm.NodeAdd); ok {
			return wrong
		}
		return c
	}
}

func withRecord(name string) func(raftfsm.Command) raftfsm.Command {
	return insteadOfNodeAdd(raftfsm.RecordsChange{Changes: []policy.RecordChange{{Name: name}}})
}

func withoutSlots(c raftfsm.Command) raftfsm.Command {
	if _, ok := c.(raftfsm.Assign); ok {
		return raftfsm.NodeAdd{Name: "nobody"}
	}
	return c
}

func startEmpty(t *testing.T, n *harness.Node) {
	t.Helper()
	wipe(t, n)
	n.ExpectReady(t)
}

func isReady(t *testing.T, n *harness.Node) bool {
	t.Helper()
	code, _ := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/readyz", "", "")
	return code == http.StatusOK
}

// expectUnsettled checks that rlserver cluster wait allows no restart.
func expectUnsettled(t *testing.T, asked *harness.Node, why string) {
	t.Helper()
	r := harness.Run(t, "cluster", "wait", "--for", "1ms", "--url", "http://"+adminAddr(asked))
	if r.Exit != 1 || !strings.Contains(r.Stderr, why) {
		t.Errorf("cluster wait: %+v, want %q", r, why)
	}
}

func TestDamagedNodeLeavesUntilCured(t *testing.T) {
	servertest.Long(t)
	for name, damage := range map[string]func(raftfsm.Command) raftfsm.Command{"record": withRecord("ghost"), "slots": withoutSlots} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				s, q := clusterWithMonths(t, 3)
				bad, good := s.Nodes[0], s.Nodes[1:]
				bad.Do(t, "RL.NODE.ADD nobody")
				bad.Kill(t)
				damageLog(t, bad, damage)
				if name == "slots" {
					// Until its first comparison, a wrong table of slots can make the node a second owner.
					bad.RecordServed("")
				}
				bad.Start(t)
				<-time.After(20 * time.Second)
				bad.RecordServed(s.served)
				if lease := statusOf(t, bad)["lease"]; !strings.HasPrefix(lease, "none") {
					t.Errorf("the damaged node has the lease %q", lease)
				}
				expectAllServed(t, good...)
				expectFinding(t, good[0], bad.Name+damagedFinding)
				expectUnsettled(t, good[0], bad.Name+damagedFinding)
				q.expectExact(good[0])
				if _, why := servertest.HTTPGet(t, "http://"+bad.Host+":8379/readyz", "", ""); !strings.Contains(why, "has a damaged copy") {
					t.Errorf("/readyz says %q", why)
				}

				bad.Stop(t)
				runOn(t, good[0], "cluster remove "+bad.Name)
				startEmpty(t, bad)
				s.expectHealed(t)
				q.expectExact(bad)
				expectHealthyAfter(t, 11*time.Second, s.Nodes...)
			})
		})
	}
}

// The damage has raised a limit of 2. One gateway stays with the damaged node until that knows of the damage. The
// other one has left it before, and is cut off until the repair is over.
func TestDamagedStateLimitsNobodyWrongly(t *testing.T) {
	secret := []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", strings.Repeat("g", 32))}
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestCluster(t, nil, secret...)
		bad, good := s.Nodes[0], s.Nodes[1:]
		bad.Do(t, "RL.POLICY.SET login LIMIT 2 WINDOW 1h")
		bad.Do(t, "RL.NODE.ADD nobody")
		bad.Kill(t)
		raised, err := policy.ReadOne([]byte(`{"limit": 1000, "window": "1h"}`), "login", limit.Bounds{})
		if err != nil {
			t.Fatal(err)
		}
		damageLog(t, bad, insteadOfNodeAdd(raftfsm.PolicySet{Rule: raised}))
		bad.Start(t, "--http-addr", bad.IP+":0", "--grpc-addr", bad.IP+":0").ExpectReady(t)
		var gateways []*harness.Node
		for _, name := range []string{"stays", "left"} {
			g := &harness.Node{Name: name, Dir: t.TempDir(), Host: servertest.Network(t).NewAddr(), Flags: secret}
			g.Start(t, "--role", "gateway", "--join", bad.BusAddr).ExpectReady(t)
			if got := g.Do(t, "RL.POLICY.GET login"); !strings.Contains(got, "1000") {
				t.Fatalf("the gateway has not copied the damage: %s", got)
			}
			gateways = append(gateways, g)
		}
		gateways[1].Isolate(t, s.Nodes...)
		expectLimit := func(via *harness.Node, client string) {
			t.Helper()
			c, allowed := harness.Dial(t, via.Addr, nil), 0
			for range 12 {
				if strings.HasPrefix(c.Do(t, "RL.CHECK "+client), "[:1 ") {
					allowed++
				}
			}
			if allowed != 2 {
				t.Errorf("%s allows %d of 12 requests at a limit of 2", via.Name, allowed)
			}
		}

		<-time.After(30 * time.Second)
		for _, command := range []string{"RL.CHECK ann", "RL.ALLOW k 2 1h"} {
			harness.Dial(t, bad.Addr, nil).Expect(t, command, "-LOADING this node"+damagedFinding)
		}
		for _, protocol := range harness.Protocols() {
			bad.NewCaller(t, protocol, nil).Expect(t, http.StatusServiceUnavailable)
		}
		expectLimit(gateways[0], "bob")

		bad.Stop(t)
		runOn(t, good[0], "cluster remove "+bad.Name)
		startEmpty(t, bad)
		harness.WaitBalanced(t, s.Nodes)
		servertest.Network(t).Heal()
		<-time.After(20 * time.Second)
		for _, n := range append(gateways, bad) {
			expectLimit(n, "client-of-"+n.Name)
		}
	})
}

func TestDisputedStateKeepsServingUntilCured(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s, q := clusterWithMonths(t, 3)
		right, wrong := s.Nodes[0], s.Nodes[1:]
		right.Do(t, "RL.NODE.ADD nobody")
		settle(t, s.Nodes...)
		killAll(t, wrong...)
		for _, n := range wrong {
			damageLog(t, n, withRecord("ghost-of-"+n.Name))
		}
		startTogether(t, wrong...)
		<-time.After(45 * time.Second)
		for _, n := range s.Nodes {
			expectFinding(t, n, disputedFinding)
			if !isReady(t, n) || n.SlotsOwned(t) == 0 || !strings.Contains(adminGet(t, n, "/metrics"), "\nrlserver_cluster_state_conflicts 2\n") {
				t.Errorf("%s has stopped serving, or lacks the metric", n.Name)
			}
		}

		backup := filepath.Join(t.TempDir(), "backup")
		runOn(t, right, "backup "+backup)
		killAll(t, s.Nodes...)
		if result := harness.Run(t, "cluster", "recover", "--dir", right.Dir); result.Exit != 0 {
			t.Fatalf("%+v", result)
		}
		right.Start(t).ExpectReady(t)
		servertest.Within(t, servedWithin, "the takeover", func() bool { return right.SlotsOwned(t) == raftfsm.Slots })
		for _, n := range wrong {
			runOn(t, right, "cluster remove "+n.Name)
		}
		for _, n := range wrong {
			startEmpty(t, n)
		}
		harness.WaitBalanced(t, s.Nodes)
		runOn(t, right, "restore --only buckets "+backup)
		q.expectExact(right)
		<-time.After(45 * time.Second)
		if status := adminGet(t, right, "/v1/status"); strings.Contains(status, "cluster state") {
			t.Error(status)
		}
	})
}

// The last step of the cure meets a follower that has not yet applied the removal.
func TestEmptyNodeJoinsRightAfterItsRemoval(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		s := newTestClusterOf(t, 5, nil)
		leader := s.leader(t)
		_, nonvoters := split(t, s.Nodes)
		late, removed := nonvoters[0], nonvoters[1]
		removed.Stop(t)
		servertest.Network(t).Delay(leader.IP, late.IP, 400*time.Millisecond)
		leader.Do(t, "RL.NODE.REMOVE "+removed.Name)
		startEmpty(t, removed)
	})
}
