package commands_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/rlserver/rlserver/cluster/discovery"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const start = memcluster.Start

// testNode is a server without sockets and with a manual clock.
type testNode struct {
	now      int64
	clock    atomic.Int64 // the clock for timing commands; each read adds took
	took     int64        // the simulated duration of a timed command, in nanoseconds
	store    *state.Store
	owner    *fakeOwner
	server   *fakeServer
	policies *memcluster.Policies
	warnings []string // about policies
	cluster  *fakeCluster
	users    *acl.Users
	engine   *decide.Engine
	handler  *commands.Dispatcher
	limits   resp.Limits
	session  *resp.Session
	timers   []timer
}

// timer is a callback scheduled with After.
type timer struct {
	at int64
	do func()
}

func (w *testNode) Now() int64 { return w.now }

func (w *testNode) After(nanos int64, do func()) {
	w.timers = append(w.timers, timer{w.now + nanos, do})
}

// Advance moves the clock forward and fires the timers that are due.
func (w *testNode) Advance(nanos int64) {
	w.now += nanos
	due := w.timers
	w.timers = nil
	for _, t := range due {
		if t.at <= w.now {
			t.do()
		} else {
			w.timers = append(w.timers, t)
		}
	}
}

func newTestNode(tb testing.TB) *testNode {
	tb.Helper()
	w := &testNode{
		now: start, owner: &fakeOwner{}, server: &fakeServer{},
		users: acl.OpenUsers(commands.ACLCommands()), limits: resp.DefaultLimits(),
		policies: &memcluster.Policies{}, cluster: newFakeCluster(),
	}
	seed := rand.New(rand.NewPCG(1, 2))
	var err error
	w.store, err = state.New(state.Config{
		MaxMemory: 64 << 20,
		SweepIdle: time.Minute,
		Hash: func(key []byte) uint64 {
			h := fnv.New64a()
			_, _ = h.Write(key)
			return h.Sum64()
		},
		Rand: seed.Uint64,
	})
	if err != nil {
		tb.Fatal(err)
	}
	w.serve(tb, w.config())
	return w
}

func (w *testNode) config() memcluster.Config {
	cfg := memcluster.NewConfig(w.store, w.policies, w.owner, w)
	cfg.Clock = func() int64 { return w.clock.Add(w.took) }
	cfg.Commands.Server = w.server
	cfg.Commands.Cluster = w.cluster
	cfg.Commands.Users = func() *acl.Users { return w.users }
	cfg.Commands.Ops.Log = slog.New(slog.NewJSONHandler(warningLog{w}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	always := func() bool { return true }
	cfg.Commands.Directory = discovery.New(discovery.Config{
		Self: w.server.Describe().RunID, Ready: always, Decides: always,
	})
	return cfg
}

// warningLog takes the lines of a JSON log, and keeps the warnings about policies.
type warningLog struct{ node *testNode }

func (l warningLog) Write(line []byte) (int, error) {
	var record struct{ Policy, Warning string }
	err := json.Unmarshal(line, &record)
	if record.Policy != "" && record.Warning != "" {
		l.node.warnings = append(l.node.warnings, record.Policy+": "+record.Warning)
	}
	return len(line), err
}

// serve creates an engine and a dispatcher from cfg and opens a session on it.
func (w *testNode) serve(tb testing.TB, cfg memcluster.Config) {
	tb.Helper()
	w.engine, _, w.handler = cfg.Build()
	w.session = w.connect(1)
}

func (w *testNode) connect(id int64) *resp.Session {
	peer := resp.ClientInfo{ID: id, RemoteAddr: "192.0.2.1:" + strconv.FormatInt(1000+id, 10), LocalAddr: "192.0.2.2:7379", CreatedAt: w.now}
	return resp.NewSession(peer,
		w.handler, &w.limits, &resp.Events{Panic: func(value any, stack []byte) {
			panic(fmt.Sprintf("%v\n%s", value, stack))
		}})
}

// allocations returns the average allocations per run of pipeline, after one warm-up run. The clock
// advances by nanos after each run.
func (w *testNode) allocations(t *testing.T, pipeline []byte, nanos int64) float64 {
	t.Helper()
	batch := func() {
		s := w.session
		s.Received(copy(s.Buffer(), pipeline))
		if s.Process(w.now) != resp.StatusRead {
			t.Fatal("the batch did not run")
		}
		s.Sent(len(s.Output()))
		w.now += nanos
	}
	batch()
	return testing.AllocsPerRun(1000, batch)
}

// send passes bytes to the node's session and returns the replies.
func (w *testNode) send(in []byte) (out []byte, status resp.Status) {
	return memcluster.Exchange(w.session, in, w.now)
}

// fakeOwner owns every slot, except those in foreign and lost.
type fakeOwner struct {
	foreign map[uint16]bool // slots that this node does not serve
	lost    map[uint16]bool // slots that are lost between the decision and the reply
	panics  bool            // makes the Owner method panic
	pause   func()          // called by Serve, if not nil
}

func (o *fakeOwner) Serve(slot uint16) (uint64, bool) {
	if o.pause != nil {
		o.pause()
	}
	return 7, !o.foreign[slot]
}

func (*fakeOwner) MayAnswer() bool { return true }

func (o *fakeOwner) Holds(slot uint16, version uint64) bool { return version == 7 && !o.lost[slot] }
func (o *fakeOwner) Owner(uint16) string {
	if o.panics {
		panic("a failing handler")
	}
	return "node-1"
}

type fakeServer struct {
	clients    []resp.ClientInfo
	stopped    bool
	onSettings func() // called by Settings, if not nil
}

func (*fakeServer) Describe() commands.ServerInfo {
	return commands.ServerInfo{
		Version: "0.0.0-test", Node: "node-1", RunID: strings.Repeat("ab", 20), Addr: "127.0.0.1:7379",
		OS: "test", PID: 1, StartedAt: start, Clients: 1, MaxClients: 10,
	}
}

func (f *fakeServer) Clients() []resp.ClientInfo { return append([]resp.ClientInfo(nil), f.clients...) }

func (f *fakeServer) Kill(match func(resp.ClientInfo) bool) (n int) {
	var left []resp.ClientInfo
	for _, c := range f.clients {
		if match(c) {
			n++
		} else {
			left = append(left, c)
		}
	}
	f.clients = left
	return n
}

func (f *fakeServer) Settings() []commands.Setting {
	if f.onSettings != nil {
		f.onSettings()
	}
	return []commands.Setting{{Name: "databases", Value: "1"}, {Name: "maxclients", Value: "10"}, {Name: "max-memory", Value: "64mb"}}
}

func (*fakeServer) Set(name, value string) (bool, error) {
	if name != "max-memory" {
		return false, nil
	}
	if value == "0" {
		return true, errors.New("must be at least 1048576 bytes")
	}
	return true, nil
}

func (f *fakeServer) Shutdown() { f.stopped = true }

// TestScripts runs the files in testdata/scripts. Each input line is a command in redis-cli's
// quoting, and each output line is a reply. Lines that begin with @ are directives:
//
//	@advance 100ms        moves the clock forward
//	@took 20ms            sets the duration of timed commands
//	@password PW ADMINPW  sets the passwords and reconnects
//	@acl LINE             sets the users from an ACL line and reconnects
//	@open                 removes all passwords and reconnects
//	@connect              opens a new connection
//	@foreign KEY          stops serving the key's slot
//	@lose KEY             loses the key's slot between decision and reply
//	@own                  serves all slots again
//	@writes RESULT        sets the result of cluster writes: refused, unwritten, unknown or made
//	@counts               prints the counters of each policy
//	@warnings             prints the policy warnings
func TestScripts(t *testing.T) { runScripts(t, "testdata/scripts") }

func runScripts(t *testing.T, dir string) {
	t.Helper()
	datadriven.Walk(t, dir, func(t *testing.T, path string) {
		w := newTestNode(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var out strings.Builder
			for line := range strings.Lines(d.Input) {
				line = strings.TrimSpace(line)
				switch line {
				case "@counts":
					for _, n := range append(w.engine.PolicyCounts(), w.engine.PolicyTotals()) {
						fmt.Fprintf(&out, "%q: %d asked, %d denied; as a shadow %d, %d\n", n.Name, n.Decisions, n.Denied, n.Shadowed, n.ShadowDenied)
					}
					continue
				case "@warnings":
					out.WriteString(strings.Join(w.warnings, "\n") + "\n")
					continue
				}
				if verb, found := strings.CutPrefix(line, "@"); found {
					w.runDirective(t, strings.Fields(verb))
					continue
				}
				reply, status := w.send([]byte(line + "\r\n"))
				out.WriteString(memcluster.Show(t, reply))
				if status == resp.StatusClose {
					out.WriteString("(closed)\n")
					w.session = w.connect(w.session.ID() + 1)
				}
			}
			return out.String()
		})
	})
}

func (w *testNode) runDirective(t *testing.T, words []string) {
	t.Helper()
	slotOf := func(key string) map[uint16]bool { return map[uint16]bool{state.Slot([]byte(key)): true} }
	switch words[0] {
	case "advance":
		w.Advance(duration(t, words[1]))
	case "took":
		w.took = duration(t, words[1])
	case "acl":
		users, err := acl.Parse(commands.ACLCommands(), strings.NewReader(strings.Join(words[1:], " ")))
		if err != nil {
			t.Fatal(err)
		}
		w.users = users
		w.session = w.connect(w.session.ID() + 1)
	case "password":
		w.users = passwordUsers(words[1], words[2])
		w.session = w.connect(w.session.ID() + 1)
	case "open":
		w.users = acl.OpenUsers(commands.ACLCommands())
		w.session = w.connect(w.session.ID() + 1)
	case "connect":
		w.session = w.connect(w.session.ID() + 1)
	case "foreign":
		w.owner.foreign = slotOf(words[1])
	case "lose":
		w.owner.lost = slotOf(words[1])
	case "own":
		w.owner.foreign, w.owner.lost = nil, nil
	case "writes":
		w.cluster.err = writeFailure(words[1])
		w.policies.Err = w.cluster.err
	default:
		t.Fatalf("unknown directive %q", words)
	}
}

func duration(t *testing.T, text string) int64 {
	t.Helper()
	d, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	return int64(d)
}

func passwordUsers(password, adminPassword string) *acl.Users {
	return acl.PasswordUsers(commands.ACLCommands(), []string{password}, []string{adminPassword})
}
