package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/proxy"
	"github.com/rlserver/rlserver/resp"
)

// errStopped is the result of WaitReady for a node that has stopped without a failure.
var errStopped = errors.New("the server has stopped")

// Node is a running standalone node, cluster member or gateway. It is safe for
// concurrent use.
type Node struct {
	components

	cfg  *config.Config // serverAdapter.mu guards the settings that CONFIG SET changes
	opts Options
	log  *slog.Logger
	now  func() int64

	clock *date.Clock // behind now; it may be shifted until the buckets begin to load

	stopRequested <-chan struct{}
	requestStop   context.CancelFunc
	running       context.Context
	endRunning    context.CancelFunc
	fatal         chan error    // see Fail
	assembled     chan struct{} // closed when open has returned
	ready         chan struct{}
	done          chan struct{}
	err           error // why the node failed; valid after done

	runner          sync.WaitGroup // the goroutine of run
	tasks           sync.WaitGroup // all other goroutines of this package
	timers          timerSet
	schedulesMu     sync.Mutex // serializes followSchedules
	plansMu         sync.Mutex // serializes Plans.Follow
	drainHookCalled atomic.Bool
	releaseOnce     sync.Once
	closeErr        error // why the final snapshot or closing the cluster failed; valid after release
}

// Start opens the listeners and the data directory, and returns while the node loads
// its buckets and joins its cluster. ctx applies only to Start itself. The node owns
// cfg from now on. After an error, nothing is left open.
func Start(ctx context.Context, cfg *config.Config, opts Options) (*Node, error) {
	opts = opts.withDefaults()
	stopping, stop := context.WithCancel(context.Background())
	clock := date.NewClock(opts.Platform.Now, opts.Platform.Date)
	clock.Trusted = cfg.Cluster.TrustClock
	n := &Node{
		cfg: cfg, opts: opts, log: opts.Logger, now: clock.Now, clock: clock,
		stopRequested: stopping.Done(), requestStop: stop,
		fatal: make(chan error, 1), assembled: make(chan struct{}), ready: make(chan struct{}), done: make(chan struct{}),
	}
	n.mistakes.Requests = func(route string) uint64 { return n.stats.repliesOn(route) }
	err := n.open(ctx)
	close(n.assembled)
	if err != nil {
		n.saveAndLeave()
		n.release()
		return nil, err
	}
	cfg.LogWarnings(n.log)
	n.running, n.endRunning = context.WithCancel(context.Background())
	n.runner.Go(func() {
		n.err = n.run()
		close(n.done)
		if !opts.ExitsOnFailure {
			n.releaseOnce.Do(n.release)
		}
	})
	return n, nil
}

// WaitReady waits until the node has joined its cluster and loaded all buckets. If the
// node has stopped, it returns the fatal error or errStopped. If ctx ends first, the
// error includes what the node is waiting for, and the node keeps running.
func (n *Node) WaitReady(ctx context.Context) error {
	select {
	case <-n.ready:
	case <-n.done:
	case <-ctx.Done():
	}
	// More than one channel may be closed by now. Prefer n.done to n.ready, and both to ctx.Done.
	switch {
	case isClosed(n.done):
		return cmp.Or(n.err, errStopped)
	case isClosed(n.ready):
		return nil
	}
	if why := n.loading(); why != nil {
		return fmt.Errorf("%w: %w", ctx.Err(), why)
	}
	return ctx.Err()
}

func isClosed(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// Stop begins an orderly shutdown, as the command SHUTDOWN does. It does not wait.
func (n *Node) Stop() { n.requestStop() }

// Fail reports a fatal error. Unless the node is stopping already, it ends without handovers or a final snapshot.
func (n *Node) Fail(err error) {
	select {
	case n.fatal <- err:
	default: // an earlier error ends the node
	}
}

// Running returns a context for background work. The context ends when the node fails, or when it
// begins to shut down after any --shutdown-delay.
func (n *Node) Running() context.Context { return n.running }

// Done returns a channel that is closed when the node has shut down or failed.
func (n *Node) Done() <-chan struct{} { return n.done }

// Wait waits for Done and returns the fatal error, if any. After a fatal error, it
// does not wait for the disk, which may hang. A shutdown that completes despite a fatal
// error counts as a success.
func (n *Node) Wait() error {
	<-n.done
	return n.err
}

// Close stops the node, and waits until its goroutines have ended and its sockets and
// files are closed. It therefore blocks while the disk hangs. It returns the fatal
// error and any failure to save the buckets. Further calls return the same result.
func (n *Node) Close() error {
	n.Stop()
	n.runner.Wait()
	n.releaseOnce.Do(n.release)
	return errors.Join(n.err, n.closeErr)
}

// Reload reads the files of users, secrets and certificates again. If a file has a mistake,
// its old contents stay in use. The error is also logged.
func (n *Node) Reload() error {
	return errors.Join(n.reloader.reloadUsers(), n.reloader.reloadSecrets(), n.reloader.reloadCerts())
}

// Addr returns the address of the plain RESP listener, or otherwise of the TLS
// listener. It is empty if the node has neither.
func (n *Node) Addr() string { return cmp.Or(addrOf(n.listeners.plain), n.TLSAddr()) }

// TLSAddr returns the address of the RESP listener with TLS, or "" if there is none.
func (n *Node) TLSAddr() string { return addrOf(n.listeners.tls) }

// HTTPAddr returns the address of --http-addr, or "" if there is none.
func (n *Node) HTTPAddr() string { return addrOf(n.proxies.http.listener) }

// GRPCAddr returns the address of --grpc-addr, or "" if there is none.
func (n *Node) GRPCAddr() string { return addrOf(n.proxies.grpc.listener) }

// AdminAddr returns the address of the admin HTTP server, or "" if there is none.
func (n *Node) AdminAddr() string {
	if n.admin == nil {
		return ""
	}
	return n.admin.addr
}

// BusAddr returns the address that a cluster member announces for connections from other nodes. It
// is empty for a standalone node and for a gateway.
func (n *Node) BusAddr() string {
	if n.member == nil {
		return ""
	}
	return n.member.BusAddr()
}

// Dispatcher returns the handler of all commands. Stop using it before Hooks.Drain returns during
// the shutdown: later changes to buckets may not be saved to disk.
func (n *Node) Dispatcher() *commands.Dispatcher { return n.dispatcher }

// Users returns the users in effect.
func (n *Node) Users() *acl.Users { return n.users.Current() }

// Engine returns the decision engine. Like the Dispatcher, it must not be used after Hooks.Drain.
func (n *Node) Engine() *decide.Engine { return n.engine }

// Ops returns the operator's functions. A gateway refuses all changes.
func (n *Node) Ops() *ops.Core { return n.ops }

// Limits returns the protocol limits of the node's sessions.
func (n *Node) Limits() resp.Limits { return n.limits }

// Now returns the time that decisions use, in Unix nanoseconds.
func (n *Node) Now() int64 { return n.now() }

// Options holds what a node gets from the surrounding program. The zero value is valid.
type Options struct {
	Logger   *slog.Logger // nil discards the server log
	Version  string       // shown by INFO, the metrics and the status page
	Platform Platform
	Hooks    Hooks

	// NewEnvoy creates the server for Envoy's calls. Without it, the node has neither --grpc-addr
	// nor POST /json.
	NewEnvoy func(proxy.Config) Envoy

	// ExitsOnFailure declares that the program exits when Node.Wait returns. If it is true, a node
	// with a fatal error touches neither Raft nor its files until Close. If it is false, the failed
	// node closes them at once, so that it keeps neither its lease (the right to serve its slots)
	// nor the Raft leadership.
	ExitsOnFailure bool
}

// MemoryInterval is the usual time between two calls of Hooks.Memory.
const MemoryInterval = sweepInterval

// Hooks are calls from a node to the surrounding program. Each may be nil.
type Hooks struct {
	// Memory receives the bytes that buckets use and --max-memory, after each sweep, from one goroutine.
	Memory func(used, limit int64)
	// EventLoops receives the number of event loops before they start.
	EventLoops func(loops int)
	// Drain must end the program's own use of Node.Engine and Node.Dispatcher, and return soon after ctx
	// ends. It is called once when a started node stops for any reason: after the handover
	// of the slots and before the final snapshot. After a fatal error, ctx has already
	// ended. Drain must not call Close or Wait.
	Drain func(ctx context.Context)
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Hooks.Memory == nil {
		o.Hooks.Memory = func(int64, int64) {}
	}
	if o.Hooks.EventLoops == nil {
		o.Hooks.EventLoops = func(int) {}
	}
	if o.Hooks.Drain == nil {
		o.Hooks.Drain = func(context.Context) {}
	}
	o.Platform = o.Platform.withDefaults()
	return o
}
