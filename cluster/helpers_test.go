package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/raftfsm"
)

const secret = "the secret of the cluster"

// member is a test node that can be stopped and restarted.
type member struct {
	*Node

	t      *testing.T
	dir    string
	name   string
	addr   string // bus address
	fatal  chan error
	shared bool
	moves  bool // enables handovers
	auto   bool // sets Config.AutoReplace
	full   atomic.Bool
	large  atomic.Int64 // 1 + the number of a slot that is too large to send; 0 if there is none
	close  func()

	receiving atomic.Pointer[func()] // if set, it is called for each incoming handover
}

// listen opens a listener on a free port.
func listen(t *testing.T) net.Listener {
	t.Helper()
	ln := servertest.Listen(t)
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

// newMember returns a node that has not been started.
func newMember(t *testing.T, name string) *member {
	t.Helper()
	return &member{t: t, dir: filepath.Join(t.TempDir(), "data"), name: name}
}

// start runs the node on a free port.
func (m *member) start(change ...func(*BusConfig)) *member {
	m.t.Helper()
	return m.startOn(listen(m.t), change...)
}

func (m *member) startOn(ln net.Listener, change ...func(*BusConfig)) *member {
	m.t.Helper()
	m.addr = ln.Addr().String()
	b := &BusConfig{
		Listener: ln, Addr: m.addr, Credentials: credentials(m.t, secret),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return servertest.SocketsOf(m.t).Dial(ctx, "tcp", addr)
		},
	}
	for _, c := range change {
		c(b)
	}
	m.open(b)
	return m
}

func (m *member) open(b *BusConfig) {
	m.t.Helper()
	if servertest.Network(m.t) == nil {
		m.t.Fatal("use servertest.Simulate: on the real clock, a busy machine exceeds the default timeouts")
	}
	m.fatal = make(chan error, 1)
	cfg := Config{
		Dir: m.dir, Name: m.name, Addr: m.name + ".example:7379", Voters: 3, Bus: b, Shared: m.shared, AutoReplace: m.auto,
		Bounds: limit.Bounds{MaxLog: 1000}, Multiplier: 1, Now: time.Now, Boottime: testBoottime(), Rand: rand.Reader,
		Log:   slog.New(slog.NewTextHandler(testOutput{m.t, m.name}, nil)),
		Fatal: func(err error) { m.fatal <- err },
	}
	if m.moves {
		isLarge := func(slot uint16) bool { return int64(slot) == m.large.Load()-1 }
		cfg.Copy = func(all []raftfsm.SlotVersion) ([]byte, error) {
			if slices.ContainsFunc(all, func(s raftfsm.SlotVersion) bool { return isLarge(s.Slot) }) {
				return make([]byte, maxRequest), nil
			}
			return nil, nil
		}
		cfg.Receive = func([]byte, uint64, []raftfsm.SlotVersion) error {
			if hook := m.receiving.Load(); hook != nil {
				(*hook)()
			}
			if m.full.Load() {
				return errors.New("out of memory")
			}
			return nil
		}
		cfg.Weigh = func(slot uint16) int64 {
			if isLarge(slot) {
				return 2 * moveBytes
			}
			return 0
		}
	}
	n, err := Open(cfg)
	if err != nil {
		m.t.Fatal(err)
	}
	m.Node = n
	m.close = sync.OnceFunc(func() {
		if err := n.Close(); err != nil {
			m.t.Error(err)
		}
	})
	m.t.Cleanup(m.close)
}

// testOutput writes a node's log to the test log.
type testOutput struct {
	t    *testing.T
	name string
}

func (o testOutput) Write(b []byte) (int, error) {
	if o.t.Context().Err() == nil {
		o.t.Logf("%s: %s", o.name, b)
	}
	return len(b), nil
}

var _ io.Writer = testOutput{}

func credentials(t *testing.T, secret string) func() *bus.Credentials {
	t.Helper()
	c, err := bus.FromSecretLists([]string{secret}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return func() *bus.Credentials { return c }
}

func join(all ...*member) func(*BusConfig) {
	return func(b *BusConfig) {
		for _, m := range all {
			b.Join = append(b.Join, m.addr)
		}
	}
}

func bootstrapAlone(b *BusConfig) { b.Found = true }

// ready waits until the node has registered.
func (m *member) ready() *member {
	m.t.Helper()
	select {
	case <-m.Registered():
	case err := <-m.fatal:
		m.t.Fatalf("%s: %v", m.name, err)
	case <-time.After(30 * time.Second):
		m.t.Fatalf("%s is not ready: %v", m.name, m.Ready())
	}
	if err := m.Ready(); err != nil {
		m.t.Fatalf("%s: %v", m.name, err)
	}
	return m
}

// waitFatal waits for the node's fatal error, closes the node and returns the error.
func (m *member) waitFatal() error {
	m.t.Helper()
	select {
	case err := <-m.fatal:
		m.close()
		return err
	case <-time.After(30 * time.Second):
		m.t.Fatalf("%s reported no fatal error", m.name)
		return nil
	}
}

// startThree starts a cluster of three voters without slot owners. The first node bootstraps it.
func startThree(t *testing.T) []*member {
	t.Helper()
	all := []*member{newMember(t, "n1").start(bootstrapAlone)}
	all[0].ready()
	for _, name := range []string{"n2", "n3"} {
		all = append(all, newMember(t, name).start(join(all[0])))
	}
	for _, m := range all {
		m.ready()
	}
	eventually(t, "three voters", func() bool { return len(all[2].raft.View().Voters) == 3 })
	return all
}

// eventually fails the test unless the condition becomes true within 30 seconds.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	deadline, tick := time.After(30*time.Second), time.NewTicker(5*time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// set sets a policy through the node.
func (m *member) set(name string, limit int) error {
	p, err := policy.ReadOne(fmt.Appendf(nil, `{"limit": %d, "window": "1s"}`, limit), name, m.Policies().Bounds())
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	m.Policies().Set(&p.Policy, nil, func(_ uint64, err error) { done <- err })
	return <-done
}

// limit returns a policy's limit on this node, or 0 if the policy does not exist.
func (m *member) limit(name string) int {
	if r := m.Policies().View().Get(name); r != nil {
		return int(r.Limit)
	}
	return 0
}

// change runs a membership change and waits for its result.
func change(do func(name string, done func(error)), name string) error {
	done := make(chan error, 1)
	do(name, func(err error) { done <- err })
	return <-done
}

// waitLeader waits until all nodes agree on a Raft leader. It returns the leader and the other
// nodes.
func waitLeader(t *testing.T, all []*member) (leader *member, others []*member) {
	t.Helper()
	eventually(t, "all nodes to agree on a leader", func() bool {
		leader, others = nil, nil
		for _, m := range all {
			if m.raft.Leader() == m.ID() {
				leader = m
			} else {
				others = append(others, m)
			}
			if m.raft.Leader() == "" || m.raft.Leader() != all[0].raft.Leader() {
				return false
			}
		}
		return leader != nil
	})
	return leader, others
}

// testBoottime returns a monotonic clock in nanoseconds that starts at 1.
func testBoottime() func() int64 {
	begun := time.Now()
	return func() int64 { return int64(time.Since(begun)) + 1 }
}

// last returns the last message that was allowed.
func (r *repeatFilter) last() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text
}
