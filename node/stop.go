package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster"
)

// delayShutdown makes /readyz return 503, so that load balancers stop sending traffic, and returns
// a channel that fires after --shutdown-delay. If the delay is 0, or the node is not ready and so
// gets no traffic, it only returns a channel that fires at once.
func (n *Node) delayShutdown() <-chan time.Time {
	delay := n.cfg.ShutdownDelay
	if delay == 0 || n.stats.Ready() != nil {
		return time.After(0)
	}
	n.stopServing()
	n.log.Info("delaying the shutdown", "shutdown-delay", delay.String())
	return time.After(delay)
}

// shutdown runs drain, the orderly stop of the node, and waits for it. If a fatal error occurs
// meanwhile, shutdown waits for at most one more --drain-timeout and then aborts. The node can thus
// still try to save its buckets if the disk is full, but a hanging disk cannot keep the process and
// its Raft leadership alive.
func (n *Node) shutdown(drain func()) error {
	drained := make(chan struct{})
	n.tasks.Go(func() {
		defer close(drained)
		drain()
	})
	select {
	case <-drained:
		return nil
	case err := <-n.fatal:
		select {
		case <-drained:
			return nil
		case <-time.After(n.server.drainTimeout()):
			return n.abort(err)
		}
	}
}

// drain stops the node in an orderly way. It hands the slots over to other nodes, lets clients
// finish their commands, and charges what its fallback has allowed, all within --drain-timeout. Then
// it saves the buckets and disconnects from the cluster.
func (n *Node) drain() {
	n.beginStop()
	timeout := n.server.drainTimeout()
	n.log.Info("stopping", "drain-timeout", timeout.String())
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	// The handover or a slow client may use up the timeout, so the charges do not wait for them.
	deciding, endDeciding := context.WithCancel(ctx)
	n.tasks.Go(func() { n.chargeFallbacks(deciding) })
	if n.member != nil {
		n.followSchedules()
		switch err := n.member.Drain(ctx); {
		case errors.Is(err, cluster.ErrNobody):
			n.log.Info("no other node can take the slots: this node keeps them and saves their buckets on its disk")
		case err != nil:
			n.log.Warn("not all slots were handed over: other nodes will take them over from the replicas", "err", err)
		}
	}
	n.finishRequests(ctx)
	endDeciding()
	n.settleWithOwners(ctx)
	n.finishAdminRequests(ctx)
	n.saveAndLeave()
	allowed, denied := n.engine.Stats().Decisions()
	n.log.Info("stopped", "keys", n.buckets.Len(), "allowed", allowed, "denied", denied)
}

// beginStop sends new callers away, and lets the commands run that a pause holds.
func (n *Node) beginStop() {
	n.stopServing()
	n.dispatcher.Unpause()
	n.listeners.close() // also closes listeners that were never passed to the RESP server
}

// finishRequests answers the requests that have arrived, and closes the connections of all callers.
func (n *Node) finishRequests(ctx context.Context) {
	// All kinds of callers finish at the same time. Otherwise one slow client could use up the
	// timeout of the others. HTTP and gRPC listen until now, because some proxies open a connection
	// for each request.
	var others sync.WaitGroup
	others.Go(func() { n.callDrainHook(ctx) })
	others.Go(func() {
		if err := n.proxies.shutdown(ctx); err != nil {
			n.log.Warn("closed HTTP or gRPC connections that did not finish in time", "err", err)
		}
	})
	if err := n.sockets.Shutdown(ctx); err != nil {
		n.log.Warn("closed client connections that did not finish in time", "err", err)
	}
	others.Wait()
}

func (n *Node) finishAdminRequests(ctx context.Context) {
	if err := n.admin.shutdown(ctx); err != nil {
		n.log.Warn("aborted HTTP requests that did not finish in time", "err", err)
	}
}

// settleWithOwners follows the last decision. It returns the units that this node has charged but not used, and
// charges those that its fallback has allowed.
func (n *Node) settleWithOwners(ctx context.Context) {
	n.engine.ReturnStocks(ctx)
	n.chargeLastFallbacks(ctx)
}

// removedTimeout limits drainRemoved. A removed node learns of no new owners, so a longer wait would not help.
const removedTimeout = 2 * time.Second

// drainRemoved is the part of drain that is left for a node that is no longer a member, and so has no slots.
func (n *Node) drainRemoved() {
	n.beginStop()
	timeout := min(removedTimeout, n.server.drainTimeout())
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	// A slow caller must leave time for the owners.
	callers, endCallers := context.WithTimeout(ctx, timeout/2)
	defer endCallers()
	n.finishRequests(callers)
	n.settleWithOwners(ctx)
	n.finishAdminRequests(ctx) // one of them may be the removal itself
}

func (n *Node) callDrainHook(ctx context.Context) {
	// Call the hook only once. With sync.Once, abort would block if drain's call of the hook hangs.
	if !n.drainHookCalled.Swap(true) {
		n.opts.Hooks.Drain(ctx)
	}
}

// leaveTimeout limits how long a stopping node tries to pass the Raft leadership to another node.
// It is separate from --drain-timeout, which may have expired by then or may be long.
const leaveTimeout = 2 * time.Second

// saveAndLeave saves the buckets to disk, passes on the Raft leadership and disconnects from the
// cluster, of which the node stays a member. A gateway only disconnects. Client requests must have
// ended, because later charges would not be saved.
func (n *Node) saveAndLeave() {
	if n.gateway != nil {
		n.closeErr = n.closeCluster()
	}
	if n.member == nil {
		return
	}
	n.followSchedules()
	n.followPlans()
	n.member.Cease()
	n.closeErr = n.persister.Close()
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	if err := n.member.Leave(ctx); err != nil {
		n.log.Warn("cannot transfer the Raft leadership; the other nodes will elect a leader", "err", err)
	}
	if err := n.closeCluster(); err != nil {
		n.log.Error("the node did not close cleanly", "err", err)
	}
}

// abort closes all client connections after a fatal error, and returns that error. It does not wait
// for the disk, which may hang.
func (n *Node) abort(why error) error {
	n.listeners.close()
	ctx := endedContext()
	n.callDrainHook(ctx)
	// The gRPC server waits for its running calls, which may in turn wait for the disk.
	n.tasks.Go(func() { _ = n.proxies.shutdown(ctx) })
	_ = n.sockets.Shutdown(ctx) // either error would only say that ctx has ended
	return why
}

// release closes everything that the node still has open, and waits for its goroutines. It saves no
// buckets and hands no slots to other nodes. It also runs after a failed start, when some
// components are nil.
func (n *Node) release() {
	n.listeners.close()
	_ = n.admin.shutdown(endedContext()) // the ended context aborts running requests
	if n.member != nil {
		// Disconnect from the cluster first, so that other nodes take over this node's slots even if
		// the disk hangs. closeCluster comes last, because it unlocks the data directory.
		n.member.Disconnect()
		n.persister.Abort()
	}
	var err error
	if n.closeCluster != nil {
		err = n.closeCluster()
	}
	n.timers.close()
	_ = n.proxies.shutdown(endedContext()) // needed after a failed start
	if n.sockets != nil {
		// Wait for client commands that were still running when the shutdown timeout expired.
		_ = n.sockets.Shutdown(context.Background())
	}
	n.tasks.Wait()
	n.closeErr = errors.Join(n.closeErr, err)
}

func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}
