package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/snapshot"
)

func TestCloseAndReopen(t *testing.T) {
	leaks.Check(t)
	dir := t.TempDir()
	for i, loops := range []string{"0", "1"} {
		n := startNode(t, Options{}, "--dir", dir, "--addr", anyPort, "--admin-addr", anyPort, "--loops", loops)
		expectCharge(t, n, "k", 9-i)
		expectReply(t, n, "CLIENT PAUSE 3600000", "+OK") // starts a timer that must not delay Close
		var closing sync.WaitGroup
		for range 3 {
			closing.Go(func() {
				if err := n.Close(); err != nil {
					t.Error(err)
				}
			})
		}
		closing.Wait()
		if len(n.timers.pending) > 0 {
			t.Error("a timer is still pending")
		}
		if err := n.WaitReady(t.Context()); !errors.Is(err, errStopped) {
			t.Errorf("WaitReady after Close: %v", err)
		}
	}
}

func TestNoListeners(t *testing.T) {
	leaks.Check(t)
	before := leaks.OpenDescriptors()
	n := startNode(t, Options{})
	if addrs := n.Addr() + n.AdminAddr() + n.BusAddr(); addrs != "" {
		t.Errorf("the node has the address %s", addrs)
	}
	for fd, target := range leaks.OpenDescriptors() {
		if before[fd] != target && strings.HasPrefix(target, "socket:") {
			t.Errorf("the node has opened %s", target)
		}
	}
	limits := n.Limits()
	session := resp.NewSession(resp.ClientInfo{}, n.Dispatcher(), &limits, nil)
	session.Received(copy(session.Buffer(), "RL.ALLOW k 10 1h\r\nINFO server\r\n"))
	session.Process(n.Now())
	if got := string(session.Output()); !strings.HasPrefix(got, "*5\r\n:1\r\n") || !strings.Contains(got, "tcp_port:0\r\n") {
		t.Errorf("got %q", got)
	}
}

func TestNodesLeaveTheProcessAlone(t *testing.T) {
	procs, memory := runtime.GOMAXPROCS(0), debug.SetMemoryLimit(-1)
	const percent = 77
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	hooked := make(chan struct{})
	signal := sync.OnceFunc(func() { close(hooked) })
	hook := func(used, limit int64) {
		if used > 0 && limit == 2<<20 {
			signal()
		}
	}
	for _, hooks := range []Hooks{{}, {Memory: hook}} {
		n := startNode(t, Options{Hooks: hooks}, "--addr", anyPort, "--admin-addr", anyPort, "--loops", "2")
		expectCharge(t, n, "k", 9)
		expectReply(t, n, "CONFIG SET maxmemory 2mb", "+OK")
	}
	<-hooked
	if runtime.GOMAXPROCS(0) != procs || debug.SetMemoryLimit(-1) != memory || debug.SetGCPercent(percent) != percent {
		t.Error("GOMAXPROCS or a setting of the garbage collector has changed")
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("http.DefaultServeMux serves %s", pattern)
	}
}

func TestCloseAfterShutdownCommand(t *testing.T) {
	leaks.Check(t)
	drains := 0
	n := startNode(t, Options{Hooks: Hooks{Drain: func(context.Context) { drains++ }}}, "--addr", anyPort)
	for range 20 {
		noError(t, n.WaitReady(endedContext()))
	}
	expectReply(t, n, "SHUTDOWN", "")
	noError(t, errors.Join(n.Wait(), n.Close()))
	if drains != 1 {
		t.Errorf("Drain was called %d times", drains)
	}
}

func TestCloseDuringStart(t *testing.T) {
	leaks.Check(t)
	dir := t.TempDir()
	for range 5 {
		noError(t, launchNode(t, Options{}, "--dir", dir, "--addr", anyPort, "--admin-addr", anyPort).Close())
	}
	startNode(t, Options{}, "--dir", dir)
}

func TestFailedStart(t *testing.T) {
	leaks.Check(t)
	dir, lockedDir := t.TempDir(), t.TempDir()
	taken := startNode(t, Options{}, "--dir", lockedDir, "--addr", anyPort).Addr()
	files := servertest.NewAuthority(t, "CA").Files(t)
	for _, args := range [][]string{
		{"--addr", taken},
		{"--tls-addr", taken, "--tls-cert", files.Cert, "--tls-key", files.Key},
		{"--admin-addr", taken},
		{"--dir", lockedDir},
		memberArgs(t, "a", "--bus-addr", taken),
		memberArgs(t, "a", "--dir", lockedDir),
		memberArgs(t, "a", "--dir", t.TempDir(), "--admin-addr", taken),
		gatewayArgs(t, taken, "--admin-addr", taken),
	} {
		cfg := testConfig(t, append([]string{"--dir", dir, "--addr", anyPort}, args...)...)
		if n, err := Start(t.Context(), cfg, Options{}); err == nil {
			t.Errorf("%s: the node has started", args)
			n.Close()
		}
	}
	startNode(t, Options{}, "--dir", dir)
}

func TestBucketFilesCannotBeOpened(t *testing.T) {
	leaks.Check(t)
	dir := filepath.Dir(servertest.WriteFile(t, "buckets", "not a directory"))
	n := launchNode(t, Options{}, "--dir", dir, "--addr", anyPort, "--admin-addr", anyPort)
	err := n.WaitReady(t.Context())
	if !errors.Is(err, syscall.ENOTDIR) || !errors.Is(n.Close(), err) {
		t.Errorf("WaitReady: %v; Close: %v", err, n.Close())
	}
}

// After a fatal error, Close writes no snapshot, and the next start reads the journal.
func TestCloseAfterFatalError(t *testing.T) {
	leaks.Check(t)
	dir, fatal := t.TempDir(), errors.New("fatal")
	for i, exits := range []bool{false, true, false} {
		n := startNode(t, Options{ExitsOnFailure: exits}, "--dir", dir, "--addr", anyPort, "--admin-addr", anyPort, "--sync", "always")
		expectCharge(t, n, "k", 9-i)
		n.fatal <- fatal
		if !errors.Is(n.Wait(), fatal) || !errors.Is(n.Close(), fatal) {
			t.Errorf("Wait: %v; Close: %v", n.Wait(), n.Close())
		}
		// Check only the first start: later ones may write a snapshot to compact the old journal.
		if i == 0 && n.persister.Stats().Saves > 0 {
			t.Error("a snapshot was written")
		}
	}
}

// hookedDir calls beforeCreate before it creates a file.
type hookedDir struct {
	snapshot.Dir

	beforeCreate func() error
}

func (d hookedDir) Create(name string) (snapshot.File, error) {
	if err := d.beforeCreate(); err != nil {
		return nil, err
	}
	return d.Dir.Create(name)
}

// The disk hangs during the final snapshot. A fatal error ends Wait, while the directory
// stays locked until the write has ended.
func TestFatalErrorWhileTheDiskHangs(t *testing.T) {
	leaks.Check(t)
	var broken atomic.Bool
	hangs, result := make(chan struct{}), make(chan error)
	files := func(dir string) snapshot.FS {
		return hookedDir{snapshot.Dir(dir), func() error {
			if filepath.Base(dir) != "buckets" || !broken.Swap(false) {
				return nil
			}
			close(hangs)
			return <-result
		}}
	}
	dir, fatal := t.TempDir(), errors.New("fatal")
	n := startNode(t, Options{Platform: Platform{Files: files}}, "--dir", dir, "--drain-timeout", "0")
	broken.Store(true)
	n.Stop()
	<-hangs
	n.fatal <- fatal
	if err := n.Wait(); !errors.Is(err, fatal) {
		t.Errorf("Wait: %v", err)
	}
	if other, err := Start(t.Context(), testConfig(t, "--dir", dir), Options{}); err == nil {
		t.Error("the directory is not locked")
		other.Close()
	}
	result <- syscall.EIO
	if err := n.Close(); !errors.Is(err, fatal) || !errors.Is(err, syscall.EIO) {
		t.Errorf("Close: %v", err)
	}
}

func TestCloseDuringPolicyWrites(t *testing.T) {
	leaks.Check(t)
	for range 3 {
		n := startNode(t, Options{})
		var started, writers sync.WaitGroup
		for i := range 64 {
			started.Add(1)
			writers.Go(func() {
				wrote, result := sync.OnceFunc(started.Done), make(chan error, 1)
				for units := int64(1); ; units++ {
					p := &policy.Policy{Name: fmt.Sprint("p", i), Limit: units, Window: 1e9}
					n.policies.Set(p, nil, func(_ uint64, err error) { result <- err })
					err := <-result
					wrote()
					if err != nil {
						return
					}
				}
			})
		}
		started.Wait()
		if n.policies.View().Len() == 0 {
			t.Error("no policy was written")
		}
		noError(t, n.Close())
		writers.Wait()
	}
}
