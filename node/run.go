package node

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/report/activity"
)

// startGrace is the longest time that connections wait in the listen queue for a starting node.
// After it, the node accepts them and replies LOADING until it can decide requests. Most starts
// take less, so clients rarely see that error.
const startGrace = time.Second

// run takes the node through the rest of its start, and serves until it must stop.
// It returns the fatal error, if any.
func (n *Node) run() error {
	n.startMaintenance(n.running)
	defer n.endRunning()
	grace := time.NewTimer(startGrace)
	defer grace.Stop()
	n.followKeys(n.running)

	// Each channel is nil while the node does not wait for its event.
	var (
		opened             <-chan error
		registered, loaded <-chan struct{}
		delayed            <-chan time.Time
	)
	stopRequested := n.stopRequested
	if n.gateway != nil {
		registered = n.gateway.Registered()
	} else {
		opened = n.persister.Opened()
	}
	listenerFailed := make(chan error, len(n.listeners.all())+len(n.proxies.ports()))
	accept := sync.OnceFunc(func() {
		for _, l := range n.listeners.all() {
			n.tasks.Go(func() { listenerFailed <- n.sockets.Serve(l) })
		}
		n.proxies.serve(&n.tasks, listenerFailed)
		n.stats.serving.Store(true)
	})
	for {
		select {
		case err := <-opened:
			if err != nil {
				return n.abort(err)
			}
			n.startSweeps(n.running)
			opened, registered = nil, n.member.Registered()
		case <-registered:
			registered = nil
			n.followSchedules()
			accept()
			if n.gateway != nil {
				n.startSweeps(n.running)
				n.announceReady()
			} else {
				loaded = n.persister.Loaded()
			}
		case <-loaded:
			loaded = nil
			n.followSchedules() // the store trusts only policies that it has seen after a bucket's arrival
			n.announceReady()
		case <-grace.C:
			if why := n.loading(); why != nil {
				n.log.Info("not ready yet", "why", why, "addr", orOff(addrOf(n.listeners.plain)), "http-addr", orOff(n.HTTPAddr()),
					"grpc-addr", orOff(n.GRPCAddr()), "bus-addr", orOff(n.BusAddr()), "node", n.cfg.NodeName)
				accept()
			}
		case err := <-listenerFailed:
			return errors.Join(err, n.shutdown(n.drain))
		case err := <-n.fatal:
			if errors.Is(err, cluster.ErrRemoved) {
				err = errors.Join(err, n.shutdown(n.drainRemoved))
			}
			return n.abort(err)
		case <-stopRequested:
			stopRequested, opened, registered, loaded = nil, nil, nil, nil
			grace.Stop()
			delayed = n.delayShutdown()
		case <-delayed:
			n.endRunning()
			return n.shutdown(n.drain)
		}
	}
}

// startSweeps starts the goroutines that delete full, idle buckets until ctx ends. The date must be final.
func (n *Node) startSweeps(ctx context.Context) {
	n.stats.sweptAt.Store(n.now())
	n.tasks.Go(func() {
		evictions := evictionLog{log: n.log}
		losses := lossLog{log: n.log, buckets: n.buckets, serves: n.engine.Serves}
		sweep(ctx, n.buckets, n.now, func(begun, ended int64) {
			n.stats.swept(begun, ended)
			buckets := n.buckets.Stats()
			n.opts.Hooks.Memory(buckets.MemoryBytes, buckets.MaxMemory)
			evictions.report(begun, buckets)
			n.followSchedules()
			if n.starting() == nil {
				losses.report(n.policies.View(), n.now())
			}
		})
	})
	n.tasks.Go(func() { background.Every(ctx, sweepInterval, n.followPlans) })
	if n.fallback != nil {
		n.tasks.Go(func() { sweep(ctx, n.fallback, n.now, func(int64, int64) {}) })
	}
}

// startMaintenance starts the periodic tasks other than the sweeps. They run until ctx ends.
func (n *Node) startMaintenance(ctx context.Context) {
	n.tasks.Go(func() { background.Every(ctx, activity.MarkInterval, n.markRates) })
	n.tasks.Go(func() { background.Every(ctx, reportInterval, n.reportActivity) })
	if n.persister != nil {
		n.tasks.Go(func() { background.Every(ctx, reportInterval, n.checkDiskSpace) })
	}
	n.tasks.Go(func() { n.chargeFallbacks(ctx) })
	n.tasks.Go(func() { n.logWrongDates(ctx) })
	n.tasks.Go(func() {
		background.Every(ctx, certInterval, func() { _ = n.reloader.reloadCerts() }) // errors are logged
	})
}

// announceReady logs the node's addresses and mode, and wakes WaitReady.
func (n *Node) announceReady() {
	n.watchGivenUp(n.running)
	n.stats.lastBackup.CompareAndSwap(0, n.loadNote(lastBackupFile))
	warnOfPolicies(n.policies.View(), n.log)
	attrs := []any{
		"addr", orOff(addrOf(n.listeners.plain)), "tls-addr", orOff(n.TLSAddr()), "http-addr", orOff(n.HTTPAddr()), "grpc-addr", orOff(n.GRPCAddr()),
		"admin-addr", orOff(n.AdminAddr()), "bus-addr", orOff(n.BusAddr()),
		"mode", n.cfg.Cluster.Mode(), "access", n.cfg.AccessMode(), "node", n.cfg.NodeName,
	}
	if n.persister != nil {
		maxMemory := n.buckets.Stats().MaxMemory // reading cfg would race with CONFIG SET
		attrs = append(attrs, "dir", n.cfg.Cluster.Dir, "max-memory", config.FormatBytes(maxMemory))
	}
	n.log.Info("ready", append(attrs, "version", n.opts.Version)...)
	close(n.ready)
}

// orOff formats an optional address for the server log.
func orOff(addr string) string { return cmp.Or(addr, "off") }
