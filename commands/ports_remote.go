package commands

import (
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/policy"
)

// Remote forwards requests to the owners of slots. An owner executes them with [Answered].
type Remote interface {
	// Ask sends each request to the owner of its slot, in one batch per owner. It does not block.
	Ask(q Questions)
}

// Questions is a set of forwarded requests, with a callback for their replies.
type Questions decide.Questions

// ErrNotAsked means that the owner certainly did not execute a forwarded request.
var ErrNotAsked = decide.ErrNotExecuted

// Sharing configures forwarding, fallbacks and redirects on a cluster node or a gateway. Without
// it, a request for a slot that this node does not serve fails.
type Sharing struct {
	Remote Remote
	// Fallback holds the local buckets that decide while an owner is unavailable.
	Fallback Keyed
	// Nodes returns the number of nodes that share a limit. While a key's owner is unavailable, the
	// fallback mode "local" lets this node allow the limit divided by that number.
	Nodes func() int64
	// Moves reports whether this node is handing a slot over, or has just received it. It may be
	// nil if there are no handovers.
	Moves func(slot uint16) bool
	// Gateway is true if this server is not a cluster member and owns no slots. Clients then see a
	// standalone Redis.
	Gateway bool
	// OnError is the fallback for an unavailable owner, unless a policy sets its own.
	OnError policy.OnError
	// Redirect returns the host:port for a MOVED reply about slot, or "" to forward the request
	// instead. It is nil if clients are never redirected.
	Redirect func(slot uint16) (addr string)
}
