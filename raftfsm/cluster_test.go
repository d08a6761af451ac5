package raftfsm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

// network connects the nodes of a test and can simulate partitions.
type network struct {
	t     *testing.T
	mu    sync.Mutex
	nodes map[string]*Node // running nodes by id
	conns map[net.Conn][2]string
	cut   map[string]bool // ids of the nodes that are partitioned from all others
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	return &network{t: t, nodes: map[string]*Node{}, conns: map[net.Conn][2]string{}, cut: map[string]bool{}}
}

// testStream is a node's Stream on the test network.
type testStream struct {
	net.Listener
	net *network
	id  string
}

func (s *testStream) Dial(ctx context.Context, target string) (net.Conn, error) {
	id, addr, _ := strings.Cut(target, "@")
	s.net.mu.Lock()
	refused := s.net.cut[s.id] || s.net.cut[id]
	s.net.mu.Unlock()
	if refused {
		return nil, errors.New("cut off")
	}
	conn, err := servertest.SocketsOf(s.net.t).Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.net.conns[conn] = [2]string{s.id, id}
	return conn, nil
}

// setCut partitions a node from all others, or reconnects it.
func (w *network) setCut(id string, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut[id] = cut
	for conn, ends := range w.conns {
		if cut && (ends[0] == id || ends[1] == id) {
			_ = conn.Close()
			delete(w.conns, conn)
		}
	}
}

// forward returns a Config.Forward function that respects partitions. It gets the sender's id from
// a function, because the id is unknown before Open.
func (w *network) forward(id func() string) func(context.Context, Member, []byte) ([]byte, error) {
	return func(ctx context.Context, leader Member, request []byte) ([]byte, error) {
		w.mu.Lock()
		n := w.nodes[leader.ID]
		refused := n == nil || w.cut[id()] || w.cut[leader.ID]
		w.mu.Unlock()
		if refused {
			return nil, fmt.Errorf("cut off: %w", policy.ErrNotWritten)
		}
		return n.Serve(ctx, request), nil
	}
}

// testNode is a node that can be stopped and started.
type testNode struct {
	*Node
	w     *network
	dir   string
	name  string
	addr  string
	fatal chan error

	beforeWrite atomic.Pointer[func()] // see delayWrites
}

// delayWrites makes the node call wait before each write to its Raft log.
func (tn *testNode) delayWrites(wait func()) { tn.beforeWrite.Store(&wait) }

// start opens the node in its directory, at a new address.
func (w *network) start(dir, name string) *testNode {
	w.t.Helper()
	ln := servertest.ListenOn(w.t, "127.0.0.1:0")
	tn := &testNode{w: w, dir: dir, name: name, addr: ln.Addr().String(), fatal: make(chan error, 1)}
	cfg := testConfig(dir, name, tn.fatal)
	cfg.BusAddr = tn.addr
	tn.delayWrites(func() {})
	cfg.StoreDelay = func() { (*tn.beforeWrite.Load())() }
	id := ""
	cfg.Stream = func(own string) (Stream, error) {
		id = own
		return &testStream{ln, w, own}, nil
	}
	cfg.Forward = w.forward(func() string { return id })
	var err error
	if tn.Node, err = Open(cfg); err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.nodes[tn.ID()] = tn.Node
	w.mu.Unlock()
	w.t.Cleanup(tn.kill)
	return tn
}

func testConfig(dir, name string, fatal chan error) Config {
	return Config{
		Dir: dir, Name: name, Addr: name + ":7379", Voters: 3, Multiplier: 1,
		Now: time.Now, Rand: rand.Reader, Log: slog.New(slog.DiscardHandler),
		Fatal: func(err error) { fatal <- err },
	}
}

// kill stops the node without notifying the other nodes.
func (tn *testNode) kill() {
	tn.w.mu.Lock()
	running := tn.w.nodes[tn.ID()] == tn.Node
	if running {
		delete(tn.w.nodes, tn.ID())
	}
	tn.w.mu.Unlock()
	if running {
		if err := tn.Close(); err != nil {
			tn.w.t.Error(err)
		}
	}
}

// bootstrap starts and registers a new cluster of count nodes, named n1, n2 and so on.
func (w *network) bootstrap(count int) []*testNode {
	w.t.Helper()
	all := w.found(count)
	w.register(all...)
	return all
}

// found is bootstrap without the registrations. It returns before the first election.
func (w *network) found(count int) []*testNode {
	w.t.Helper()
	var all []*testNode
	var servers []Server
	for i := range count {
		tn := w.start(filepath.Join(w.t.TempDir(), "node"), fmt.Sprintf("n%d", i+1))
		all = append(all, tn)
		servers = append(servers, Server{tn.ID(), tn.addr})
	}
	for _, tn := range all {
		for _, s := range servers {
			tn.Heard(s.ID, s.BusAddr)
		}
		if err := tn.Found(servers); err != nil {
			w.t.Fatal(err)
		}
	}
	return all
}

// register registers nodes, and waits until they are ready.
func (w *network) register(all ...*testNode) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
	defer cancel()
	for _, tn := range all {
		if err := tn.Register(ctx, 1, 1e9); err != nil {
			w.t.Fatal(err)
		}
		if err := tn.Ready(); err != nil {
			w.t.Fatal(err)
		}
	}
}

// eventually polls cond until it is true, and fails the test after 30 seconds.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	deadline, tick := time.After(30*time.Second), time.NewTicker(5*time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

// awaitLeader waits for an election, and returns the leader and the other nodes.
func awaitLeader(t *testing.T, all []*testNode) (leader *testNode, others []*testNode) {
	t.Helper()
	eventually(t, "a leader", func() bool {
		leader, others = nil, nil
		for _, tn := range all {
			if tn.leading.Load() && leader == nil {
				leader = tn
			} else {
				others = append(others, tn)
			}
		}
		return leader != nil
	})
	return leader, others
}

// set proposes a policy with the given limit per second through this node.
func (tn *testNode) set(name string, limit int) error {
	r, err := policy.ReadOne(fmt.Appendf(nil, `{"limit": %d, "window": "1s"}`, limit), name, bounds())
	if err != nil {
		return err
	}
	_, err = tn.Propose(context.Background(), PolicySet{Rule: r})
	return err
}

func (tn *testNode) mustSet(name string, limit int) {
	tn.w.t.Helper()
	if err := tn.set(name, limit); err != nil {
		tn.w.t.Fatal(err)
	}
	if got := tn.limit(name); got != limit {
		tn.w.t.Fatalf("set the limit to %d, but the node has %d", limit, got)
	}
}

// limit returns the policy's limit in this node's view, or 0 if the policy does not exist.
func (tn *testNode) limit(name string) int {
	if r := tn.View().Policies.Get(name); r != nil {
		return int(r.Limit)
	}
	return 0
}

func TestStandalone(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		dir, fatal := t.TempDir(), make(chan error, 1)
		open := func() *Node {
			n, err := Open(testConfig(dir, "n1", fatal))
			if err != nil {
				t.Fatal(err)
			}
			if err := n.Register(t.Context(), 1, 1e9); err != nil {
				t.Fatal(err)
			}
			return n
		}
		n := open()
		if err := n.Ready(); err != nil {
			t.Fatal(err)
		}
		tn := &testNode{Node: n, w: &network{t: t}}
		tn.mustSet("a", 5)
		eventually(t, "a cluster id", func() bool { return isID(n.View().Cluster) })
		if _, err := Open(testConfig(dir, "n2", fatal)); err == nil || !strings.Contains(err.Error(), "is in use by another process") {
			t.Errorf("the directory was opened twice: %v", err)
		}
		id, epoch, cluster := n.ID(), n.Epoch(), n.View().Cluster
		if err := n.snapshot(t.Context()); err != nil {
			t.Error(err)
		}
		tn.mustSet("b", 6)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = open()
		tn.Node = n
		if n.ID() != id || n.Epoch() <= epoch || n.View().Cluster != cluster || tn.limit("a") != 5 || tn.limit("b") != 6 || !n.View().Votes(id) {
			t.Errorf("%s %d %+v", n.ID(), n.Epoch(), n.View())
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if len(fatal) > 0 {
			t.Error(<-fatal)
		}
	})
}

func TestThreeNodes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		for i, tn := range all {
			tn.mustSet(fmt.Sprintf("p%d", i), i+1)
		}
		for i := range all {
			for _, tn := range all {
				eventually(t, "the policy everywhere", func() bool { return tn.limit(fmt.Sprintf("p%d", i)) == i+1 })
			}
		}
		leader, others := awaitLeader(t, all)
		leader.kill()
		for i, tn := range others {
			tn.mustSet("after", i+10)
		}
		restarted := w.start(leader.dir, leader.name)
		for _, tn := range others {
			restarted.Heard(tn.ID(), tn.addr)
			tn.Heard(restarted.ID(), restarted.addr)
		}
		w.register(restarted)
		if restarted.limit("after") != 11 || restarted.limit("p0") != 1 {
			t.Errorf("after %d, p0 %d", restarted.limit("after"), restarted.limit("p0"))
		}
		restarted.mustSet("p0", 100)
		if m, _ := others[0].View().Named(restarted.name); m.Epoch == 0 || m.ID != restarted.ID() {
			t.Errorf("%+v", m)
		}
	})
}

// With more policies, leader and followers all write Raft snapshots less often.
func TestSnapshotThresholdGrows(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		const parts, each = 10, snapshotEntries / 8
		for part := range parts {
			c := PolicyReplace{Keep: true}
			for i := range each {
				c.Rules = append(c.Rules, rule(t, fmt.Sprintf("p%d-%06d", part, i), `"limit": 1, "window": "1s"`))
			}
			if _, err := all[0].Propose(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
		for _, tn := range all {
			eventually(t, "a higher threshold everywhere", func() bool { return tn.raft.ReloadableConfig().SnapshotThreshold == parts*each })
		}
	})
}

// Latest on a follower returns all committed changes, and fails while the follower is partitioned.
func TestLatest(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		leader, others := awaitLeader(t, all)
		behind := others[0]
		for limit := 1; limit <= 5; limit++ {
			leader.mustSet("p", limit)
			view, err := behind.Latest(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := view.Policies.Get("p"); got == nil || int(got.Limit) != limit {
				t.Errorf("%+v, want a limit of %d", got, limit)
			}
		}
		w.setCut(behind.ID(), true)
		if view, err := behind.Latest(t.Context()); !errors.Is(err, policy.ErrNotWritten) || errors.Is(err, policy.ErrOutcomeUnknown) {
			t.Errorf("cut off: %v %v", view, err)
		}
	})
}

// The cluster recovers after all nodes are killed and restart at new addresses.
func TestRestartAtNewAddresses(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		all[1].mustSet("a", 7)
		for _, tn := range all {
			tn.kill()
		}
		var again []*testNode
		for _, tn := range all {
			again = append(again, w.start(tn.dir, tn.name))
		}
		for _, tn := range again {
			for _, other := range again {
				tn.Heard(other.ID(), other.addr)
			}
		}
		w.register(again...)
		for _, tn := range again {
			if tn.limit("a") != 7 || tn.View().Cluster == "" {
				t.Errorf("%+v", tn.View())
			}
			eventually(t, "the new address", func() bool {
				m, _ := again[0].View().Named(tn.name)
				return m.BusAddr == tn.addr
			})
		}
		again[2].mustSet("a", 8)
	})
}

// join starts a new node and adds it to the cluster through an existing member.
func (w *network) join(member *testNode, dir, name string) *testNode {
	w.t.Helper()
	tn := w.start(dir, name)
	if err := member.Admit(w.t.Context(), tn.ID(), tn.addr); err != nil {
		w.t.Fatal(err)
	}
	tn.Heard(member.ID(), member.addr)
	w.register(tn)
	return tn
}

func TestJoinPromoteRemove(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(1)
		all[0].mustSet("a", 3)
		for i := 2; i <= 4; i++ {
			all = append(all, w.join(all[len(all)-1], t.TempDir(), fmt.Sprintf("n%d", i)))
			if got := all[len(all)-1].limit("a"); got != 3 {
				t.Errorf("n%d has limit %d", i, got)
			}
		}
		first, fourth := all[0], all[3]
		votes := func(node *testNode) string {
			var names []string
			for _, m := range node.View().Members() {
				if node.View().Votes(m.ID) {
					names = append(names, m.Name)
				}
			}
			return strings.Join(names, " ")
		}
		eventually(t, "three voters", func() bool { return votes(first) == "n1 n2 n3" && votes(fourth) == "n1 n2 n3" })

		// After a dead voter is removed, the leader promotes the non-voter.
		all[1].kill()
		if err := fourth.Remove(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the next voter", func() bool { return votes(first) == "n1 n3 n4" })
		if _, ok := fourth.View().Named("n2"); ok {
			t.Error("n2 is still a member")
		}
		// The removed node can rejoin only after NodeAdd.
		restarted := w.start(all[1].dir, "n2")
		restarted.Heard(first.ID(), first.addr)
		var refused *RefusedError
		if err := first.Admit(t.Context(), restarted.ID(), restarted.addr); !errors.As(err, &refused) || !strings.Contains(err.Error(), "was removed from the cluster") {
			t.Errorf("Admit of a removed node: %v", err)
		}
		if _, err := fourth.Propose(t.Context(), NodeAdd{"n2"}); err != nil {
			t.Fatal(err)
		}
		if err := fourth.Admit(t.Context(), restarted.ID(), restarted.addr); err != nil {
			t.Fatal(err)
		}
		w.register(restarted)
		if err := first.Promote(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "four voters", func() bool { return votes(restarted) == "n1 n2 n3 n4" })
		if err := first.Promote(t.Context(), "nobody"); !errors.As(err, &refused) {
			t.Errorf("Promote of an unknown member: %v", err)
		}
		leader, others := awaitLeader(t, []*testNode{first, all[2], fourth, restarted})
		if err := others[0].Remove(t.Context(), leader.name); !errors.As(err, &refused) || !strings.Contains(err.Error(), "cannot remove the leader") {
			t.Errorf("the leader was removed: %v", err)
		}
	})
}

// Removing a node that still owns slots fails. The error must name the slots as the cause, not a
// missing majority.
func TestRemoveWhileSlotsMove(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		first := w.bootstrap(1)[0]
		second := w.join(first, t.TempDir(), "n2")
		if _, err := first.Propose(t.Context(), Assign{second.ID(), []Range{{0, 9}}}); err != nil {
			t.Fatal(err)
		}
		err := second.Remove(t.Context(), "n2")
		if want := "not done within 2.5s: 10 slots of n2 are still moving to other nodes: try again; nothing was changed"; !errors.Is(err, policy.ErrNotWritten) || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	})
}

// A node cannot register under the name of another member.
func TestNameIsTaken(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(1)
		tn := w.start(t.TempDir(), "n1")
		if err := all[0].Admit(t.Context(), tn.ID(), tn.addr); err != nil {
			t.Fatal(err)
		}
		tn.Heard(all[0].ID(), all[0].addr)
		var refused *RefusedError
		if err := tn.Register(t.Context(), 1, 1e9); !errors.As(err, &refused) || !strings.Contains(err.Error(), "the name n1 belongs to node") {
			t.Error(err)
		}
		if err := tn.Ready(); err == nil {
			t.Error("the refused node is ready")
		}
		// The node never registered a name, so Remove needs its id.
		if err := all[0].Remove(t.Context(), tn.ID()); err != nil {
			t.Error(err)
		}
	})
}

// Without a majority, a write times out and its error shows whether it may still be applied. The
// existing state remains readable.
func TestNoMajority(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		all[0].mustSet("a", 1)
		leader, others := awaitLeader(t, all)
		for _, tn := range others {
			eventually(t, "policy a on all nodes", func() bool { return tn.limit("a") == 1 })
			w.setCut(tn.ID(), true)
		}
		// The partitioned leader appends the write to its own Raft log, where it may still be committed
		// later. So the error must say that the outcome is unknown.
		if err := leader.set("a", 2); !errors.Is(err, policy.ErrOutcomeUnknown) || errors.Is(err, policy.ErrNotWritten) {
			t.Errorf("at the leader: %v", err)
		}
		if err := others[0].set("a", 3); !errors.Is(err, policy.ErrNotWritten) {
			t.Errorf("at a follower: %v", err)
		}
		if got := others[0].limit("a"); got != 1 {
			t.Errorf("limit of policy a = %d, want 1", got)
		}
		if err := others[0].Ready(); err != nil {
			t.Errorf("the node is no longer ready: %v", err)
		}
		for _, tn := range others {
			w.setCut(tn.ID(), false)
		}
		eventually(t, "a write", func() bool { return others[1].set("a", 4) == nil })
	})
}

func recoverDir(dir string) (id string, err error) {
	return Recover(dir, rand.Reader, time.Now, slog.New(slog.DiscardHandler))
}

// After two of three nodes are permanently lost, Recover turns the survivor into a new cluster with
// the same policies and slot owners.
func TestRecover(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		all := w.bootstrap(3)
		all[0].mustSet("a", 1)
		eventually(t, "policy a on all nodes", func() bool { return all[2].limit("a") == 1 })
		if _, err := all[0].Propose(t.Context(), Assign{all[0].ID(), []Range{{0, 9}}}); err != nil {
			t.Fatal(err)
		}
		takeover := TakeOver{Node: all[0].ID(), Epoch: all[0].Epoch(), Targets: []string{all[2].ID()}}
		for _, tn := range all[1:] {
			takeover.Witnesses = append(takeover.Witnesses, Witness{tn.ID(), tn.Epoch()})
		}
		all[0].kill()
		if _, err := all[2].Propose(t.Context(), takeover); err != nil {
			t.Fatal(err)
		}
		slot := all[2].View().Slot(0)
		for _, tn := range all[1:] {
			tn.kill()
		}
		previous := all[2].View().Cluster
		id, err := recoverDir(all[2].dir)
		if err != nil || id != all[2].ID() {
			t.Fatal(id, err)
		}
		restarted := w.start(all[2].dir, "n3")
		w.register(restarted)
		if restarted.limit("a") != 1 || !restarted.View().Votes(id) || len(restarted.View().Voters) != 1 {
			t.Errorf("%+v", restarted.View())
		}
		if got := restarted.View().Slot(0); got != slot || got.Owner != id {
			t.Errorf("slot 0 is %+v, was %+v", got, slot)
		}
		if cluster := restarted.Cluster(); cluster == previous || !isID(cluster) || restarted.View().Cluster != cluster {
			t.Errorf("cluster id after Recover is %s, was %s", cluster, previous)
		}
		restarted.mustSet("a", 2)
		// A new node replaces a lost node under the same name.
		if err := restarted.Remove(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		w.join(restarted, t.TempDir(), "n1").mustSet("a", 3)
		nowhere := filepath.Join(t.TempDir(), "typo")
		if _, err := recoverDir(nowhere); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a directory that does not exist was recovered: %v", err)
		}
		if _, err := os.Stat(nowhere); err == nil {
			t.Error("Recover created the missing directory")
		}
	})
}
