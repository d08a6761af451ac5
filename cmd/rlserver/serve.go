package main

import (
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"math/rand/v2"
	"os"
	"time"

	"github.com/rlserver/rlserver/state"
)

// serve runs a node, or a gateway, until ctx ends, a client shuts it down or it
// must end, then drains it.
func serve(ctx context.Context, cfg *config, hangup <-chan os.Signal, log *slog.Logger) error {
	requested, stop := context.WithCancel(ctx)
	defer stop()
	// Background work continues during the shutdown delay.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	doors, err := openDoors(requested, cfg)
	if err != nil {
		return err
	}
	boundProcess(cfg.maxMemory)
	open := openNode
	if cfg.cluster.role == "gateway" {
		open = openGateway
	}
	p, err := open(ctx, cfg, doors.addr(), stop, log)
	if err != nil {
		return errors.Join(err, doors.close())
	}
	p.node.addr = doors.addr()
	side, err := openSideDoor(ctx, cfg, p, log)
	if err != nil {
		p.close(ctx, log)
		return errors.Join(err, doors.close())
	}
	room := evictions{log: log}
	go sweep(ctx, p.node.store, p.watch.now, func(begun, ended int64) {
		p.watch.swept(begun, ended)
		room.look(begun, p.node.store.Stats())
	})
	go spareCollector(ctx, p.watch.now, func() int64 { return p.node.store.Stats().MemoryBytes })
	if cfg.hugePages {
		go useHugePages(ctx)
	}
	cfg.logWarnings(log)
	go reload(ctx, cfg, p.access, p.node, hangup, log)
	cfg.warnOfFiles(log)

	var shut <-chan error // nil: the doors were not opened yet
	serveDoors := func() {
		if shut == nil {
			shut = doors.serve(p.node.sockets)
			p.watch.serving.Store(true)
		}
	}
	started, patience := p.started(ctx), time.NewTimer(startPatience)
	defer patience.Stop()
	var loaded <-chan struct{}   // nil: not yet, or that is over
	var delayed <-chan time.Time // nil until the shutdown delay begins
	stopping := requested.Done()
	for {
		select {
		case err := <-started:
			if err != nil {
				_ = doors.close() // those that were never opened, too
				return p.cut(err)
			}
			started, loaded = nil, p.loaded
			serveDoors()
		case <-loaded:
			loaded = nil
			warnOfPolicies(p.policies.View(), log)
			log.Info("ready", p.describe(cfg, doors, side)...)
		case <-patience.C:
			if why := p.watch.joined(); why != nil {
				log.Info("not ready yet", "why", why, "addr", doors.plainAddr(), "bus-addr", p.busAddr(), "node", cfg.nodeName)
				serveDoors()
			}
		case err := <-shut:
			return errors.Join(err, p.end(ctx, doors, side, log))
		case err := <-p.fatal:
			_ = doors.close() // those that were never opened, too
			return p.cut(err)
		case <-stopping:
			stopping, started, loaded = nil, nil, nil
			patience.Stop()
			delayed = p.delayShutdown(cfg.shutdownDelay, log)
		case <-delayed:
			cancel()
			return p.end(ctx, doors, side, log)
		}
	}
}

// startPatience is how long clients wait for a process that starts, so that they
// do not meet one that cannot decide yet: most starts take less.
const startPatience = time.Second

// started is told when the process can decide, or why it never will.
func (p *parts) started(ctx context.Context) <-chan error {
	started := make(chan error, 1)
	go func() {
		if p.keeper != nil {
			if err := <-p.keeper.found; err != nil {
				started <- err
				return
			}
		}
		select {
		case <-p.registered:
			started <- nil
		case <-ctx.Done():
		}
	}()
	return started
}

// describe is for the log: where the process is found, and what it is.
func (p *parts) describe(cfg *config, doors doors, side *sideDoor) []any {
	p.node.mu.Lock() // clients are served, and may send CONFIG SET
	defer p.node.mu.Unlock()
	all := []any{
		"addr", doors.plainAddr(), "tls-addr", doors.tlsAddr(), "admin-addr", side.String(), "bus-addr", p.busAddr(),
		"mode", cfg.cluster.mode(), "access", cfg.describeAccess(), "node", cfg.nodeName,
	}
	if p.keeper != nil {
		all = append(all, "dir", cfg.cluster.dir, "max-memory", cfg.maxMemory.String())
	}
	return append(all, "version", version)
}

// newStore seeds the store's hash and its choice of victims from the system,
// so that no client can aim keys at one tree.
func newStore(cfg *config) (*state.Store, error) {
	collect := state.ForDisk
	if cfg.cluster.member() {
		collect |= state.ForReplica
	}
	return storeOf(cfg.maxMemory, cfg.sweepIdle, collect)
}

func storeOf(memory bytesValue, sweepIdle time.Duration, collect state.Collector) (*state.Store, error) {
	seed := maphash.MakeSeed()
	return state.New(state.Config{
		MaxMemory: int64(memory),
		Collect:   collect,
		SweepIdle: sweepIdle,
		Hash:      func(key []byte) uint64 { return maphash.Bytes(seed, key) },
		Rand:      rand.Uint64,
	})
}

// A sweep takes up to sweepSteps steps of sweepSlots slots each sweepEvery: all of the
// 16,384 in 47 s. Among ten million keys that is more work than all decisions at half load,
// and mostly in vain. So where there are so many, and of those looked at fewer than one in
// sweepWorth went, the first step is the last: all in 6 minutes.
const (
	sweepEvery = 100 * time.Millisecond
	sweepSteps = 7
	sweepSlots = 5
	sweepMany  = 1000 // keys in a step
	sweepWorth = 16
)

// sweep drops buckets that are full and idle, a few slots at a time, and tells
// swept each time when it began and ended.
func sweep(ctx context.Context, store *state.Store, now func() int64, swept func(begun, ended int64)) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			begun := now()
			sweepSome(store, begun)
			swept(begun, now())
		}
	}
}

// sweepSome visits the next slots and returns how many those were.
func sweepSome(store *state.Store, now int64) (slots int) {
	for range sweepSteps {
		r := store.Sweep(now, sweepSlots)
		slots += r.Slots
		if r.Keys > sweepMany && r.Deleted*sweepWorth < r.Keys && r.Evicted == 0 {
			break
		}
	}
	return slots
}
