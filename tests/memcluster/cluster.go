// Package memcluster runs the nodes of a cluster in one process, for tests. Each node has a real store,
// engine and dispatcher. Only the network, the clock and Raft are fakes.
package memcluster

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/entrance/acl"
	"github.com/rlserver/rlserver/internal/ops/buckets"
	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/raftfsm"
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
	Configure func(node int, cfg *commands.Config)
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
	// Older makes the nodes speak as they do while a member runs a release before 0.7.0: without error codes, and
	// with RESP commands for some operations.
	Older     bool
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
func NewPair(tb testing.TB, onError policy.OnError, configure ...func(node int, cfg *commands.Config)) *Cluster {
	tb.Helper()
	return New(tb, Options{Members: 2, OnError: onError, Configure: func(node int, cfg *commands.Config) {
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
		var err error
		if n.Dispatcher, err = commands.New(cfg); err != nil {
			n.tb.Fatal(err)
		}
		n.Engine = n.Dispatcher.Engine() //nolint:staticcheck // one Config describes the engine and the dispatcher
		n.Service = buckets.New(n.Engine, nil)
		if forwarding := n.Config().Forwarding; forwarding != nil {
			forwarding.Level = c.level
		}
		n.Session = n.Connect(1)
	}
}

func (c *Cluster) level() uint64 {
	if c.Older {
		return owner.CodesLevel - 1
	}
	return raftfsm.BuildLevel
}

func (n *Node) config(policies *Policies) commands.Config {
	o, users := &n.cluster.options, acl.OpenUsers(commands.ACLCommands())
	cfg := commands.Config{
		Buckets:       NewBuckets(n.Store),
		PolicyBuckets: NewBuckets(n.Store),
		Ownership:     n.Ownership,
		Policies:      policies,
		Records:       policies,
		Server:        server{},
		Users:         func() *acl.Users { return users },
		Clock:         n.cluster.Now,
		After:         n.cluster.After,
		Bounds:        limit.DefaultBounds(),
		MaxKey:        commands.DefaultMaxKey,
	}
	if n.fallback != nil {
		cfg.Sharing = &commands.Sharing{
			Remote:   remote{n},
			Fallback: NewBuckets(n.fallback),
			Nodes:    func() int64 { return int64(o.Members) },
			Gateway:  n.index >= o.Members,
			OnError:  o.OnError,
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

// Ownership implements commands.Ownership for one node.
type Ownership struct {
	Version uint64 // the version of every slot
	NoLease bool

	index int
	names []string // of the members
}

// Slot implements commands.Ownership.
func (*Ownership) Slot(key []byte) uint16 { return state.Slot(key) }

// Serve implements commands.Ownership.
func (o *Ownership) Serve(slot uint16) (version uint64, ok bool) {
	return o.Version, int(slot)%len(o.names) == o.index
}

// MayAnswer implements commands.Ownership.
func (o *Ownership) MayAnswer() bool { return !o.NoLease }

// Holds implements commands.Ownership.
func (o *Ownership) Holds(slot uint16, version uint64) bool {
	current, ok := o.Serve(slot)
	return ok && version == current
}

// Owner implements commands.Ownership.
func (o *Ownership) Owner(slot uint16) string { return o.names[int(slot)%len(o.names)] }

// server has no connections or settings to show, and panics if a command asks for them.
type server struct{ commands.Server }

// Describe implements commands.Server.
func (server) Describe() commands.ServerInfo { return commands.ServerInfo{} }
