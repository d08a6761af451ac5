package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/raftfsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestStandaloneKeepsPolicies(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		m := newMember(t, "n1")
		m.open(nil)
		m.ready()
		if err := m.set("a", 5); err != nil {
			t.Fatal(err)
		}
		if err := change(m.Remove, "n1"); err == nil {
			t.Error("a standalone node removed itself")
		}
		m.close()
		if err := m.set("a", 6); !errors.Is(err, policy.ErrNotWritten) {
			t.Errorf("a closed node: %v", err)
		}
		m.open(nil)
		m.ready()
		if m.limit("a") != 5 {
			t.Errorf("after a restart the limit is %d", m.limit("a"))
		}
	})
}

func TestJoin(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		for i, m := range all {
			if err := m.set("a", i+1); err != nil {
				t.Fatal(err)
			}
			if m.limit("a") != i+1 {
				t.Errorf("%s does not see its own write", m.name)
			}
			for _, other := range all {
				eventually(t, "the policy everywhere", func() bool { return other.limit("a") == i+1 })
			}
		}
		for _, m := range all {
			eventually(t, "three live voters", func() bool {
				alive := 0
				for _, other := range m.Members() {
					if other.Alive && other.Votes {
						alive++
					}
				}
				return alive == 3
			})
		}
		status := map[string]string{}
		for _, f := range all[1].Status() {
			status[f.Name] = f.Value
		}
		for name, want := range map[string]string{"state": "ok", "ready": "yes", "members_alive": "3", "voters": "3", "policies": "1", "node": "n2"} {
			if status[name] != want {
				t.Errorf("%s is %q, want %q", name, status[name], want)
			}
		}
		all[2].close()
		eventually(t, "the closed node to be reported as not alive", func() bool { return !all[0].Members()[2].Alive })
	})
}

// Pings keep a member alive even if it is too busy for status calls. Otherwise a takeover
// would skip a busy member that has the replicas.
func TestPingsKeepMemberAlive(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		for range maxServed {
			all[1].served <- struct{}{}
		}
		<-time.After(2 * aliveFor)
		if !all[0].Alive(all[1].ID()) {
			t.Error("the busy member is not alive")
		}
	})
}

// A member is alive before its first status reply, and must not be refused as a copy of itself then.
func TestMemberWithoutReplyIsNoCopy(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		from := bus.Hello{Identity: bus.Identity{Node: all[1].ID(), Name: "n2", Level: raftfsm.BuildLevel}}
		eventually(t, "a connection", func() bool { return all[0].Alive(from.Node) })
		all[0].knownPeer(from.Node).status.Store(&statusReply{})
		if refused, _ := all[0].admission.rejectReason(from, statusRequest{Nonce: all[1].raft.Nonce()}); refused != "" {
			t.Error(refused)
		}
	})
}

func TestPeersBootstrapTogether(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		var lns []string
		var all []*member
		for _, name := range []string{"n1", "n2", "n3"} {
			m := newMember(t, name)
			ln := listen(t)
			m.addr = ln.Addr().String()
			lns, all = append(lns, m.addr), append(all, m)
			if err := ln.Close(); err != nil {
				t.Fatal(err)
			}
		}
		// Each node lists the peers in a different order.
		peers := func(b *BusConfig) {
			own := slices.Index(lns, b.Addr)
			b.Peers = slices.Concat(lns[own:], lns[:own])
		}
		for i, m := range all {
			if i == 2 {
				// The first two peers must not create the cluster before the third one has started.
				eventually(t, "the first node to report a missing peer", func() bool { return all[0].warnings.last() != "" })
				if all[0].raft.InCluster() || all[1].raft.InCluster() {
					t.Fatal("two of three peers bootstrapped a cluster")
				}
			}
			m.startOn(servertest.ListenOn(t, m.addr), peers)
		}
		for _, m := range all {
			m.ready()
		}
		if a, b := all[0].raft.Cluster(), all[2].raft.Cluster(); a != b {
			t.Errorf("clusters %s and %s", a, b)
		}
		// A peer that has lost its data directory can join again, but only after the operator has
		// removed its old identity.
		all[2].close()
		fresh := newMember(t, "n3").startOn(servertest.ListenOn(t, all[2].addr), peers)
		if err := fresh.waitFatal(); !strings.Contains(err.Error(), "RL.NODE.REMOVE n3") {
			t.Errorf("%v", err)
		}
		leader, _ := waitLeader(t, all[:2])
		if err := change(leader.Remove, "n3"); err != nil {
			t.Fatal(err)
		}
		fresh.startOn(servertest.ListenOn(t, all[2].addr), peers).ready()
	})
}

// Peers bootstrap at slightly different times. A slower peer must not mistake a faster one for a
// member of another cluster.
func TestPeersBootstrapAtDifferentTimes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		founder := newMember(t, "n1").start(bootstrapAlone).ready()
		m := newMember(t, "n2")
		m.start(func(b *BusConfig) { b.Peers = []string{b.Addr, "127.0.0.1:1", "127.0.0.1:2"} })
		refused, final := m.admission.rejectReason(bus.Hello{Identity: bus.Identity{Node: founder.raft.ID(), Name: "n1"}}, statusRequest{Addr: founder.addr, IsMember: true})
		if refused != "this node does not know its cluster yet" || final {
			t.Errorf("%q, final: %v", refused, final)
		}
	})
}

func TestPeersMustNameThisNode(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		other := newMember(t, "n1").start()
		m := newMember(t, "n2").start(func(b *BusConfig) { b.Peers = []string{other.addr} })
		if err := m.waitFatal(); !strings.Contains(err.Error(), "does not name this node") {
			t.Errorf("%v", err)
		}
	})
}

func TestRestartWithNewAddresses(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		if err := all[0].set("a", 7); err != nil {
			t.Fatal(err)
		}
		for _, m := range all {
			m.close()
		}
		all[0].start()
		for _, m := range all[1:] {
			m.start(join(all[0]))
		}
		for _, m := range all {
			m.ready()
			if m.limit("a") != 7 {
				t.Errorf("%s lost a policy", m.name)
			}
		}
	})
}

func TestWithoutMajority(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		if err := all[0].set("a", 1); err != nil {
			t.Fatal(err)
		}
		leader, others := waitLeader(t, all)
		for _, m := range others {
			m.close()
		}
		began := time.Now()
		err := leader.set("a", 2)
		if !errors.Is(err, policy.ErrOutcomeUnknown) && !errors.Is(err, policy.ErrNotWritten) {
			t.Errorf("a write without a majority: %v", err)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the write took %s", took)
		}
		if leader.Ready() != nil || leader.limit("a") != 1 {
			t.Error("losing the majority changed the node's readiness or policies")
		}
		others[0].start()
		eventually(t, "a majority again", func() bool { return leader.set("a", 3) == nil })
	})
}

func TestRemoved(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		fourth := newMember(t, "n4").start(join(all[1]))
		fourth.ready()
		if votes := all[0].raft.View().Votes(fourth.ID()); votes {
			t.Error("the fourth node is a voter")
		}
		if err := change(all[1].Remove, "n4"); err != nil {
			t.Fatal(err)
		}
		if err := fourth.waitFatal(); !strings.Contains(err.Error(), "was removed") {
			t.Errorf("%v", err)
		}
		fourth.start(join(all[0]))
		if err := fourth.waitFatal(); !strings.Contains(err.Error(), "RL.NODE.ADD n4") {
			t.Errorf("after a restart: %v", err)
		}
		if err := change(all[2].Add, "n4"); err != nil {
			t.Fatal(err)
		}
		// The node must be able to rejoin even while some members still list it as removed.
		fourth.start(join(all[0])).ready()
		if err := change(all[0].Promote, "nobody"); err == nil || !strings.Contains(err.Error(), `no member is named "nobody"`) {
			t.Errorf("%v", err)
		}
	})
}

func TestCopyOfADirectory(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)
		copied := newMember(t, "n3")
		if err := os.CopyFS(copied.dir, os.DirFS(all[2].dir)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "n3 to be alive", func() bool { return all[0].Members()[2].Alive && all[1].Members()[2].Alive })
		copied.start(join(all[0], all[1]))
		eventually(t, "the refusal", func() bool { return strings.Contains(copied.warnings.last(), "this data directory is a copy") })
		if copied.raft.Epoch() != 0 {
			t.Error("the copy registered")
		}
		if err := all[2].set("a", 1); err != nil {
			t.Errorf("the node whose directory was copied: %v", err)
		}
		copied.close()
	})
}

func TestJoinRefused(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := startThree(t)

		t.Log("a name in use")
		m := newMember(t, "n2").start(join(all[0]))
		if err := m.waitFatal(); !strings.Contains(err.Error(), "the name n2 belongs to node "+all[1].ID()) {
			t.Errorf("%v", err)
		}

		t.Log("another cluster")
		m = newMember(t, "n9").start(bootstrapAlone).ready()
		eventually(t, "the cluster-id file", func() bool {
			_, err := os.Stat(filepath.Join(m.dir, "cluster-id"))
			return err == nil
		})
		if err := m.set("mine", 4); err != nil {
			t.Fatal(err)
		}
		m.close()
		// Despite --join, the node stays the only voter of its own cluster and becomes ready there.
		m.start(join(all[0])).ready()
		if m.limit("mine") != 4 || len(m.Members()) != 1 {
			t.Error("the node left its own cluster")
		}
		m.close()

		t.Log("another secret")
		m = newMember(t, "n8").start(join(all[0]), func(b *BusConfig) { b.Credentials = credentials(t, "another secret than theirs") })
		eventually(t, "the refusal", func() bool { return strings.Contains(m.warnings.last(), "secret") })
		if m.Ready() == nil {
			t.Error("a node with the wrong secret is ready")
		}
		m.close()
		for _, m := range all {
			if len(m.Members()) != 3 || m.raft.Leader() == "" {
				t.Errorf("%s has %d members", m.name, len(m.Members()))
			}
		}
	})
}
