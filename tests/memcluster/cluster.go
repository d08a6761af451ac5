// Package memcluster runs the nodes of a cluster in one process, for tests. Each node has a real store,
// engine and dispatcher. Only the network, the clock and Raft are fakes.
package memcluster

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/ops/buckets"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
)

// Options describes a Cluster.
type Options struct {
	// Members is the number of nodes that own slots: node i owns slot s if s%Members is i. A single
	// member without gateways is a standalone server.
	Members  int
	Gateways int // nodes that own no slots; they follow the members in Cluster.Nodes
	OnError  policy.OnError
	Clock    Clock // nil selects a ManualClock
	// Configure may change the configuration of each node before it starts.
	Configure func(node int, cfg *Config)
}

// Cluster is a set of nodes that share their policies, a clock and a network. Its fields may be changed
// while no other goroutine uses it.
type Cluster struct {
	Clock
	Nodes []*Node

	// Link carries each forwarded request, and must answer it once. If it is nil, the request is
	// delivered at once.
	Link func(*Message)
	// Down makes the requests for a member fail with its error, without executing them.
	Down []error
	// BeforeExecute may replace a request before its owner executes it. AfterExecute is called before
	// the reply returns. Either may be nil.
	BeforeExecute func(request []byte) []byte
	AfterExecute  func()
	// Refuse may be nil. If it returns an error, the owner refuses the request with that error.
	Refuse    func(request []byte, now int64) error
	Forwarded atomic.Int64 // the number of requests that nodes have sent

	options Options
}

// Node is a member or a gateway.
type Node struct {
	*decide.Engine
	*buckets.Service
	Dispatcher *commands.Dispatcher
	Store      *state.Store
	Ownership  *Ownership
	Session    *resp.Session // the connection that Send uses

	tb       testing.TB
	cluster  *Cluster
	index    int
	fallback *state.Store // nil on a standalone server
}

// New starts a cluster without policies.
func New(tb testing.TB, o Options) *Cluster {
	tb.Helper()
	c := &Cluster{Clock: o.Clock, Down: make([]error, o.Members), options: o}
	if c.Clock == nil {
		c.Clock = &ManualClock{}
	}
	var names []string
	for i := range o.Members {
		names = append(names, fmt.Sprint("node-", i))
	}
	for i := range o.Members + o.Gateways {
		n := &Node{
			Store:     NewStore(tb),
			Ownership: &Ownership{Version: 7, index: i, names: names},
			tb:        tb,
			cluster:   c,
			index:     i,
		}
		if o.Members+o.Gateways > 1 {
			n.fallback = NewStore(tb)
		}
		c.Nodes = append(c.Nodes, n)
	}
	c.Restart()
	return c
}

// NewPair starts two members: node 0 owns the even slots, and node 1 the odd ones. Each function in
// configure acts as Options.Configure.
func NewPair(tb testing.TB, onError policy.OnError, configure ...func(node int, cfg *Config)) *Cluster {
	tb.Helper()
	return New(tb, Options{Members: 2, OnError: onError, Configure: func(node int, cfg *Config) {
		for _, change := range configure {
			change(node, cfg)
		}
	}})
}

// Restart deletes all policies and buckets, and replaces the engines and dispatchers. It is much faster
// than New.
func (c *Cluster) Restart() {
	policies := &Policies{}
	for _, n := range c.Nodes {
		empty(n.Store, c.Now())
		if n.fallback != nil {
			empty(n.fallback, c.Now())
		}
		cfg := n.config(policies)
		if c.options.Configure != nil {
			c.options.Configure(n.index, &cfg)
		}
		n.Engine, n.Service, n.Dispatcher = cfg.Build()
		n.Session = n.Connect(1)
	}
}

func (n *Node) config(policies *Policies) Config {
	o := &n.cluster.options
	cfg := NewConfig(n.Store, policies, n.Ownership, n.cluster)
	cfg.Commands.Gateway = n.index >= o.Members
	if n.fallback != nil {
		cfg.Forwarding = &decide.Forwarding{
			Forwarder:    remote{n},
			OnError:      o.OnError,
			FallbackKeys: n.fallback,
			Nodes:        func() int64 { return int64(o.Members) },
		}
	}
	return cfg
}

// KeyOn returns a key that begins with prefix and belongs to the given one of two members.
func KeyOn(member int, prefix string) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("%s-%d", prefix, i); int(state.Slot([]byte(key)))%2 == member {
			return key
		}
	}
}

// Ownership implements decide.Ownership for one node.
type Ownership struct {
	Version uint64 // the version of every slot
	NoLease bool

	index int
	names []string // of the members
}

// Serve implements decide.Ownership.
func (o *Ownership) Serve(slot uint16) (version uint64, ok bool) {
	return o.Version, int(slot)%len(o.names) == o.index
}

// MayAnswer implements decide.Ownership.
func (o *Ownership) MayAnswer() bool { return !o.NoLease }

// Holds implements decide.Ownership.
func (o *Ownership) Holds(slot uint16, version uint64) bool {
	current, ok := o.Serve(slot)
	return ok && version == current
}

// Owner implements decide.Ownership.
func (o *Ownership) Owner(slot uint16) string { return o.names[int(slot)%len(o.names)] }
