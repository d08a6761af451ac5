package raftfsm

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/disktime"
)

// Stream accepts and dials the Raft connections between nodes. Targets are "id@host:port".
type Stream interface {
	net.Listener
	// Dial must return when ctx ends.
	Dial(ctx context.Context, target string) (net.Conn, error)
}

// Config configures a Node.
type Config struct {
	Dir     string // directory for the node id, cluster id, Raft log and Raft snapshots
	Name    string // node name, chosen by the operator
	Addr    string // host:port for Redis clients
	BusAddr string // host:port for other nodes; empty for a standalone node
	Voters  int    // desired number of Raft voters

	// Stream creates the Raft network layer once the node id is known. If Stream is nil, the node
	// is standalone and bootstraps a single-node cluster.
	Stream func(id string) (Stream, error)
	// Forward sends a request to the leader and returns the reply of the leader's Node.Serve. An
	// error must wrap policy.ErrNotWritten if the request certainly did not arrive, and
	// policy.ErrOutcomeUnknown otherwise. A standalone node does not use Forward.
	Forward func(ctx context.Context, leader Member, request []byte) ([]byte, error)

	// VotersMayChange reports whether the set of voters created at Raft log index votersIndex may
	// be replaced. If not, it lists the nodes known to block the change. A nil function allows
	// every change.
	VotersMayChange func(votersIndex uint64) (blockers []string, ok bool)

	Multiplier int              // scales the Raft timeouts; at least 1
	Now        func() time.Time // clock for deadlines and for detecting a hung disk
	Rand       io.Reader        // source of random node, cluster and request ids
	Log        *slog.Logger
	// Fatal is called at most once, when the node must stop: for example, the disk has failed or
	// hangs, or a Raft log entry cannot be decoded. The node proposes and applies no entries
	// afterwards.
	Fatal func(error)
	// NewPolicies, if not nil, is called after each change of View.Policies. The next change waits for it.
	NewPolicies func()
	// StoreDelay, if not nil, is called before each write to the Raft log. Tests use it to simulate
	// a slow or hung disk.
	StoreDelay func()
	// Timer, if not nil, times the calls to the Raft log.
	Timer *disktime.Timer
	// Past returns a date, in Unix nanoseconds, that has certainly passed. The leader deletes the policies and grants that
	// have ended by then. If Past is nil, the leader believes Now.
	Past func() int64
}

func (c *Config) validate() error {
	var errs []error
	for _, f := range []struct {
		name    string
		missing bool
	}{
		{"directory", c.Dir == ""},
		{"name", c.Name == ""},
		{"clock", c.Now == nil},
		{"source of random bytes", c.Rand == nil},
		{"logger", c.Log == nil},
		{"function for fatal errors", c.Fatal == nil},
		{"Forward function", c.Stream != nil && c.Forward == nil},
	} {
		if f.missing {
			errs = append(errs, errors.New("raftfsm: no "+f.name))
		}
	}
	if c.Voters < 1 || c.Multiplier < 1 {
		errs = append(errs, errors.New("raftfsm: voters and multiplier must be at least 1"))
	}
	return errors.Join(errs...)
}

// Raft timing. Config.Multiplier scales the election, lease, RPC, write and store timeouts. The
// values are short for fast recovery, but long enough to avoid spurious elections on a busy
// two-core machine.
const (
	electionTimeout   = 500 * time.Millisecond
	standaloneTimeout = 50 * time.Millisecond // election and lease timeout; short, as no other node competes
	commitTimeout     = 10 * time.Millisecond // followers learn of a commit after once to twice this time
	rpcTimeout        = 2 * time.Second
	// writeTimeout limits a request to the leader, retries included. It is shorter than the 3 s
	// after which a go-redis client gives up.
	writeTimeout        = 2500 * time.Millisecond
	storeTimeout        = 5 * time.Second
	maintenanceInterval = 250 * time.Millisecond
)

// IdleBeat is the interval at which idle nodes hear from each other, times Config.Multiplier. It is no divisor of a
// second, so that its calls cannot keep missing a regular stall.
const IdleBeat = 190 * time.Millisecond

// Size limits for Raft.
const (
	snapshotEntries = 4096 // entries between Raft snapshots, or the number of policies if larger
	trailingLogs    = 10_240
	keptSnapshots   = 2
	maxAppend       = 64
	maxPool         = 3
)

func (n *Node) scaled(d time.Duration) time.Duration { return d * time.Duration(n.cfg.Multiplier) }

func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.id)
	c.HeartbeatTimeout = n.scaled(electionTimeout)
	c.ElectionTimeout = n.scaled(electionTimeout)
	c.LeaderLeaseTimeout = n.scaled(electionTimeout)
	if n.cfg.Stream == nil {
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = standaloneTimeout, standaloneTimeout, standaloneTimeout
	}
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = maxAppend
	c.SnapshotThreshold = snapshotEntries
	c.SnapshotInterval = 30 * time.Second
	c.TrailingLogs = trailingLogs
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.Logger = raftLogger(n.cfg.Log)
	return c
}
