package node

import (
	"context"
	"log/slog"

	"github.com/rlserver/rlserver/proxy"
)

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
