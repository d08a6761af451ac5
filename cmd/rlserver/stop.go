package main

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/commands"
)

// delayShutdown makes /readyz return 503. The channel fires when the drain may
// begin. A process that is not ready gets no traffic, so it does not wait.
func (p *parts) delayShutdown(delay time.Duration, log *slog.Logger) <-chan time.Time {
	if delay == 0 || p.watch.Ready() != nil {
		return time.After(0)
	}
	p.watch.serving.Store(false)
	log.Info("delaying the shutdown", "shutdown-delay", delay.String())
	return time.After(delay)
}

// cut ends all connections at once, for a process that must end. The disk may
// hang: nothing here waits for it.
func (p *parts) cut(why error) error {
	ctx, now := context.WithCancel(context.Background())
	now()
	_ = p.node.sockets.Shutdown(ctx)
	return why
}

// end drains the process. After a fatal error, it waits for at most one more
// --drain-timeout. So a full disk may still take the buckets, but a hanging disk
// cannot keep the process and its Raft leadership alive.
func (p *parts) end(ctx context.Context, doors doors, side *sideDoor, log *slog.Logger) error {
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		p.drain(ctx, doors, side, log)
	}()
	select {
	case <-drained:
		return nil
	case err := <-p.fatal:
		select {
		case <-drained:
			return nil
		case <-time.After(p.node.drainTimeout()):
			return p.cut(err)
		}
	}
}

// drain lets clients finish, within a bound, and saves what they counted.
func (p *parts) drain(ctx context.Context, doors doors, side *sideDoor, log *slog.Logger) {
	p.watch.serving.Store(false)
	p.dispatcher.Unpause()
	patience := p.node.drainTimeout()
	log.Info("stopping", "drain-timeout", patience.String())
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	_ = doors.close() // those that were never opened, too
	if p.member != nil {
		switch err := p.member.Drain(ctx); {
		case errors.Is(err, cluster.ErrNobody):
			log.Info("no other node is there to take slots: they stay with this one, and its disk has what was counted")
		case err != nil:
			log.Warn("not all slots were handed over: others that take them over go on with what their replicas have", "err", err)
		}
	}
	if err := p.node.sockets.Shutdown(ctx); err != nil {
		log.Warn("clients were cut", "err", err)
	}
	if err := side.shut(ctx); err != nil {
		log.Warn("requests over HTTP were cut", "err", err)
	}
	p.close(ctx, log)
	allowed, denied := decisions(p.dispatcher)
	log.Info("stopped", "keys", p.node.store.Len(), "allowed", allowed, "denied", denied)
}

// leaveTimeout limits the transfer of the leadership. It is separate from the
// drain's timeout, which may have expired or may be long.
const leaveTimeout = 2 * time.Second

// close saves the buckets and leaves the cluster. All decisions must have ended.
func (p *parts) close(ctx context.Context, log *slog.Logger) {
	if p.member == nil {
		p.watch.gateway.Close()
		return
	}
	p.member.Cease()
	p.keeper.close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	if err := p.member.Leave(ctx); err != nil {
		log.Warn("the leadership was not handed over: the others elect a leader", "err", err)
	}
	if err := p.member.Close(); err != nil {
		log.Error("the node did not close well", "err", err)
	}
}

// decisions sums up all that were made.
func decisions(d *commands.Dispatcher) (allowed, denied uint64) {
	for _, o := range d.Decisions() {
		allowed += o.Allowed
		denied += o.Denied
	}
	return allowed, denied
}
