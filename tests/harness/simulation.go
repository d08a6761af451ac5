package harness

import (
	"context"
	"errors"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cmd/rlserver/cli"
	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/memnet"
	"github.com/rlserver/rlserver/node"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/proxy"
	"github.com/rlserver/rlserver/proxy/envoy"
	"github.com/rlserver/rlserver/snapshot"
)

var errKilled = errors.New("killed by the test")

// simulation takes the place of the process around a whole node. Only its clock, its network and the speed of
// its disk are simulated: Raft, bbolt, TLS and the journal are real.
type simulation struct {
	node     *node.Node // nil if it did not start
	host     *memnet.Host
	disk     *SimulatedDisk
	end      context.CancelFunc // ends the waits for the disk
	killed   atomic.Bool
	cpu      atomic.Int64 // nanoseconds from UseCPU, because work takes no simulated time
	exitCode int          // valid when the node has ended
}

// simulate starts a server as cmd/rlserver does, in this process.
func (l launch) simulate(t *testing.T) *Server {
	t.Helper()
	process, end := context.WithCancel(context.Background())
	sim := &simulation{host: servertest.Network(t).Host(l.ip), disk: &SimulatedDisk{process: process}, end: end}
	s := &Server{
		Process:   &servertest.Process{Cmd: &exec.Cmd{Path: "a simulated server"}, Exited: make(chan struct{})},
		Log:       NewServerLog(),
		simulated: sim,
	}
	// An event loop needs real sockets.
	cfg, err := config.Parse(append([]string{"--dir", t.TempDir(), "--loops", "0"}, l.args...), l.lookupEnv)
	if err != nil {
		t.Fatal(err)
	}
	log, stopLog := node.LimitRepeats(slog.NewJSONHandler(s.Log, &slog.HandlerOptions{Level: &cfg.LogLevel}))
	p := node.Platform{
		Now: time.Now, Boottime: Clock(t), Listen: sim.host.Listen, Dial: sim.host.Dial,
		CPU:     func() time.Duration { return time.Duration(sim.cpu.Load()) },
		Files:   func(dir string) snapshot.FS { return mortalFS{simulatedFS{snapshot.Dir(dir), sim.disk}, &sim.killed} },
		Storing: sim.disk.storing,
	}
	ended := faultinject.Install(faultinject.Hooks{
		Now: &p.Now, Date: &p.Date, Boottime: &p.Boottime, Serving: &p.Serving, HomeAfter: &p.HomeAfter, Simulated: true,
	}, func(name string) string {
		value, _ := l.lookupEnv(name)
		return value
	})
	if invariant.Checked && l.served != "" {
		l.atEnd = append(l.atEnd, assertOneOwner(p.Serving, l.served, l.name, p.Boottime))
	}
	sim.node, s.Err = node.Start(t.Context(), cfg, node.Options{
		Logger: log, Version: "simulated", Platform: p,
		NewEnvoy: func(c proxy.Config) node.Envoy { return envoy.New(c) },
	})
	go func() {
		defer close(s.Exited)
		if sim.node != nil {
			s.Err = sim.node.Wait()
			sim.host.Close()
			sim.end()
			_ = sim.node.Close() // the log has its errors
		}
		stopLog()
		if sim.exitCode = cli.Report(s.Log, s.Err); sim.killed.Load() {
			sim.exitCode = -1
		}
		if err := ended(); err != nil {
			t.Error(err)
		}
		for _, do := range l.atEnd {
			do()
		}
	}()
	t.Cleanup(func() {
		sim.signal(t, syscall.SIGKILL)
		_ = s.Wait(t)
	})
	return s
}

func (l launch) lookupEnv(name string) (string, bool) {
	for _, entry := range slices.Backward(l.env) {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value, true
		}
	}
	return "", false
}

// signal does what the signal does to a process.
func (s *simulation) signal(t *testing.T, sig syscall.Signal) {
	t.Helper()
	switch {
	case s.node == nil, sig == syscall.SIGCONT:
	case sig == syscall.SIGHUP:
		_ = s.node.Reload() // the log has its errors
	case sig == syscall.SIGTERM:
		s.node.Stop()
	case sig == syscall.SIGKILL:
		s.host.Close()
		s.killed.Store(true)
		s.node.Fail(errKilled)
		s.end()
	default:
		t.Fatalf("the signal %q needs a real process", sig)
	}
}

// mortalFS keeps a node that is killed during an orderly stop from completing its final snapshot.
type mortalFS struct {
	snapshot.FS

	killed *atomic.Bool
}

// Rename implements snapshot.FS.
func (f mortalFS) Rename(from, to string) error {
	if f.killed.Load() {
		return errKilled
	}
	return f.FS.Rename(from, to)
}

// Run runs a subcommand of rlserver.
func Run(t *testing.T, args ...string) servertest.Result {
	t.Helper()
	if servertest.Network(t) == nil {
		return servertest.Run(t, ServerCommand(t, args...))
	}
	var stdout, stderr strings.Builder
	code := cli.Run(t.Context(), args, cli.Process{
		LookupEnv: launch{}.lookupEnv, Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr,
		Dial: servertest.SocketsOf(t).Dial,
	})
	return servertest.Result{Stdout: stdout.String(), Stderr: stderr.String(), Exit: code}
}

// Clock returns a clock, in nanoseconds, that all servers of the test share.
func Clock(t *testing.T) func() int64 {
	t.Helper()
	if servertest.Network(t) == nil {
		return boottime
	}
	return servertest.Boottime
}

// UseCPU adds to the CPU time that a simulated node reports.
func (n *Node) UseCPU(d time.Duration) { n.simulated.cpu.Add(int64(d)) }

// Isolate cuts all links between a simulated node and the others, until the test's network heals.
// Clients still reach the node.
func (n *Node) Isolate(t *testing.T, others ...*Node) {
	t.Helper()
	for _, other := range others {
		if other != n {
			servertest.Network(t).Cut(n.IP, other.IP)
			servertest.Network(t).Cut(other.IP, n.IP)
		}
	}
}

// newIP returns an address for a node. A simulated one gets its own, so that its links can be cut.
func newIP(t *testing.T) string {
	t.Helper()
	if network := servertest.Network(t); network != nil {
		return network.NewAddr()
	}
	return "127.0.0.1"
}

// pace spaces the requests of a simulated client. Work takes no simulated time, so nothing else would limit
// their number.
func pace(t *testing.T) { //nolint:thelper // it reports nothing, and runs for each request
	if servertest.Network(t) != nil {
		<-time.After(10 * time.Millisecond)
	}
}
