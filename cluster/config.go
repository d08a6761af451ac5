package cluster

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/discovery"
	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/internal/base/polled"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// Config configures a Node.
type Config struct {
	Dir    string // directory for the node's identity, Raft log and Raft snapshots
	Name   string // name chosen by the operator
	Addr   string // host:port at which Redis clients reach this node
	Zone   string // the failure zone, or empty
	Voters int    // target number of Raft voters
	Bus    *BusConfig

	// AutoReplace lets a node with an empty directory replace the member with its name, once that
	// member is down.
	AutoReplace bool
	// AutoRemove is the time after which the leader removes a member that is down and has neither
	// slots nor a vote. 0 means never.
	AutoRemove time.Duration
	// AutoDrain returns what this node uses, and whether it agrees to automatic drains. If it is nil on any member,
	// the leader drains no member for being slow, and no member becomes the home.
	AutoDrain func() activity.Resources
	// HomeAfter is how long the callers must gather at a member before it becomes the home. 0 means fitness.HomeAfter.
	HomeAfter time.Duration
	// Syncs, if not nil, returns how long this node has lately waited for its disk. It must not block.
	Syncs func() activity.Syncs
	// LogTimer, if not nil, times the calls to the Raft log.
	LogTimer *disktime.Timer
	// NewPolicies is as in raftfsm.Config.
	NewPolicies func()
	// Observe, if not nil, gets the state of all members about five times a second, and returns what they should know
	// about this node's service for Redis clients.
	Observe func([]discovery.Member) discovery.Contact

	// Shared distributes the slots among the members. If it is false, slots have no owners and each
	// node limits independently.
	Shared bool
	// Counts gives access to the buckets of each slot. If it is nil, slots are not replicated.
	Counts Counts

	// Copies adds the counts of failed nodes when they return. If it is nil, they are discarded.
	Copies copies
	// Copy encodes the buckets of slots that this node has stopped serving in order to hand them
	// over. On the new owner, Receive stores the buckets under the given slot versions; it must
	// fail unless all of them are in memory and on disk. If the functions are nil, slots are never
	// handed over.
	Copy    func(all []raftfsm.SlotVersion) ([]byte, error)
	Receive func(counts []byte, epoch uint64, all []raftfsm.SlotVersion) error
	// Weigh returns the memory of a slot's buckets in bytes. It is used to limit the size of a
	// handover.
	Weigh func(slot uint16) int64
	// Moved, if not nil, is called after each handover with the number of moved slots (0 on
	// failure) and the time for which their requests had to wait.
	Moved func(slots int, waited time.Duration)

	Serving *Serving // observes the served slots in tests; may be nil
	Storing func()   // called before each write to the Raft log; may be nil

	// ForwardTimeout is how long a forwarded request waits for the owner's reply. 0 means 100 ms
	// times Multiplier.
	ForwardTimeout time.Duration

	// Clock is the date of the buckets. If it is nil, the date is read from Now.
	Clock *date.Clock

	Bounds     limit.Bounds // applied to policies that are set through this node
	Multiplier int          // factor for Raft and cluster timeouts; at least 1
	Now        func() time.Time
	Boottime   func() int64 // CLOCK_BOOTTIME in nanoseconds, which includes system suspend
	Rand       io.Reader
	Log        *slog.Logger
	// Fatal is called at most once, from any goroutine, when the node must
	// stop: the log cannot be written, the node was removed from its cluster, or
	// another node has its identity.
	Fatal func(error)
}

// BusConfig configures the connections to other nodes. A Node without one is standalone.
type BusConfig struct {
	Listener    net.Listener // closed by Node.Close
	Addr        string       // host:port at which other nodes reach this node
	Credentials func() *bus.Credentials
	Dial        func(ctx context.Context, addr string) (net.Conn, error)
	Adopt       polled.Adopt // see bus.Config.Adopt
	Events      bus.Events

	Join  []string // bus addresses of members of the cluster to join
	Peers []string // bus addresses of all nodes that bootstrap together, including this one
	Found bool     // bootstrap a cluster of one node, which other nodes can join
}

func (c *Config) validate() error {
	var errs []error
	if c.Bounds.MaxLog < 1 {
		errs = append(errs, errors.New("cluster: Config.Bounds is required"))
	}
	if c.Now == nil {
		errs = append(errs, errors.New("cluster: Config.Now is required"))
	}
	if c.Boottime == nil {
		errs = append(errs, errors.New("cluster: Config.Boottime is required"))
	}
	if c.Fatal == nil {
		errs = append(errs, errors.New("cluster: Config.Fatal is required"))
	}
	if b := c.Bus; b != nil {
		switch {
		case b.Listener == nil, b.Addr == "", b.Credentials == nil, b.Dial == nil:
			errs = append(errs, errors.New("cluster: a bus needs a listener, an address, credentials and a dialer"))
		case len(b.Peers) > 0 && (b.Found || len(b.Join) > 0):
			errs = append(errs, errors.New("cluster: BusConfig.Peers cannot be combined with Found or Join"))
		}
	}
	return errors.Join(errs...) // raftfsm validates the other fields
}

// Intervals and timeouts. Each is multiplied by Config.Multiplier.
const (
	stepEvery     = 250 * time.Millisecond // interval of Node.step while unregistered or without a leader
	settledEvery  = time.Second
	statusTimeout = time.Second
	serveTimeout  = 3 * time.Second // limit for a control call; exceeds raftfsm's wait for a majority
	aliveFor      = 3 * time.Second // how long a peer that does not answer counts as alive
)

// Concurrency limits.
const (
	maxWrites = 1024 // Raft writes in flight for this node's clients
	maxServed = 4096 // calls from other nodes that run on their own goroutines
)

// maxRequest is the size limit of a control or stream call, in bytes. A whole policy set must fit.
const maxRequest = 32 << 20

func callLimits() bus.CallLimits {
	l := bus.DefaultCallLimits()
	l.MaxFrame, l.MaxQueue = maxRequest, 2*maxRequest
	return l
}

// News measures replicated changes: the number of changed buckets, and the number of extra units
// that would be allowed if the changes were lost.
type News struct {
	Buckets int64
	Units   int64
}

// Counts stores the buckets of the slots that this node owns or replicates. Its methods must be
// safe for concurrent use. This package does not interpret the encoded data.
type Counts interface {
	// Prepare is called before this node first serves a slot under a new slot version, because the
	// local buckets may be stale. It returns how much of the slot's data was lost.
	Prepare(slot uint16, info raftfsm.Slot) Loss
	// Release lets the store delete its buckets of a slot that another node owns. It is called
	// periodically, with the slot version and the owner's epoch (the Raft log index of its
	// registration). The buckets must stay if this node is the slot's replica (follows), or if a
	// handover to this node can still be committed.
	Release(slot uint16, version, epoch uint64, follows bool)

	// Changed calls visit for each slot with changes that Gather has not sent yet.
	Changed(visit func(slot uint16))
	// NextChange returns a channel that is closed when Changed may have one more slot.
	NextChange() <-chan struct{}
	// Gather replicates the slots' buckets that changed since its last call, or all their buckets
	// if whole is set. It passes them to send in parts: messages that the replica applies with
	// Follow. It stops at the first error of send and does not resend those changes later. skipped
	// lists the slots whose local data has another version. Only one goroutine at a time may gather
	// a slot.
	Gather(slots []raftfsm.SlotVersion, whole bool, send func(part []byte) error) (skipped []uint16, err error)
	// Follow applies, on the replica, a message (part) that Gather produced on the slots' owner.
	// epoch identifies that owner's registration. Follow skips slots for which owned returns false.
	// missing lists the slots that must be sent again in full (a resync), because the part is not
	// the next update of the local data or buckets were evicted here. news counts the changes,
	// except those of a resync.
	Follow(part []byte, epoch uint64, owned func(slot uint16, version uint64) bool) (missing []uint16, news News, err error)

	// Known, Newer and Take recover changes from a replica after a restart. Known lists the data
	// versions on this node's disk. On the replica, Newer returns the data that is newer, and the
	// rest of the list if one reply cannot hold it all. Take applies that data and returns the
	// number of updated slots.
	Known(slots []raftfsm.SlotVersion) (known []byte)
	Newer(known []byte) (part, rest []byte, err error)
	Take(part []byte) (slots int, err error)
}
