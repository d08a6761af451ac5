package raftfsm

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/base/background"
)

// transport combines the Raft transport interfaces that a Node needs.
type transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// pausingTransport holds back entries and Raft snapshots for a follower that does not answer
// heartbeats. Otherwise Raft would double its backoff after each failed send, up to 10 s, and a
// returning follower would wait that long for new entries. Heartbeats continue at least twice per
// heartbeat timeout, so they detect the return quickly.
//
// It also lets an idle cluster rest (see awaitNews and awaitBeat), and holds several of the workarounds that DESIGN.md lists.
type pausingTransport struct {
	transport
	raft atomic.Pointer[raft.Raft] // nil until Raft has started
	ctx  context.Context           // canceled when the node closes
	now  func() time.Time
	// idleBeat is the interval of an idle leader's heartbeats. With 0, they keep Raft's own.
	idleBeat time.Duration

	received chan raft.RPC // see receive
	beside   writeLock     // shared by the heartbeats beside Raft's main loop; a new candidate waits for them

	newest atomic.Uint64     // index of the last entry that this node has begun to write
	news   background.Signal // see announce

	mu     sync.Mutex
	newsAt time.Time                       // of the last announce
	told   map[raft.ServerID]commit        // what each follower has confirmed since its last repeatCommit
	silent map[raft.ServerID]chan struct{} // per unresponsive follower; closed when it answers
	beats  map[raft.ServerID]heartbeat     // per responsive follower
}

// commit says that a follower's Raft log is committed up to index, according to the leader of term.
type commit struct{ term, index uint64 }

// heartbeat is a follower's latest answer to a heartbeat.
type heartbeat struct {
	sent time.Time
	at   time.Time
	last uint64 // index of the last entry in the follower's Raft log
}

func newPausingTransport(ctx context.Context, t transport, now func() time.Time) *pausingTransport {
	return &pausingTransport{
		transport: t, ctx: ctx, now: now, received: make(chan raft.RPC), beside: newWriteLock(),
		silent: map[raft.ServerID]chan struct{}{}, beats: map[raft.ServerID]heartbeat{},
		told: map[raft.ServerID]commit{},
	}
}

// leaderCheckInterval is how often a send that waits for an unresponsive follower checks that this
// node is still that follower's leader.
const leaderCheckInterval = 250 * time.Millisecond

var errNotFollower = errors.New("the target is no longer a follower of this node")

// AppendEntries implements raft.Transport. It sends heartbeats at once, unless the cluster is idle. Other calls wait while the
// follower does not answer heartbeats, or while they would tell it nothing new.
func (t *pausingTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && len(args.Entries) == 0 && args.LeaderCommitIndex == 0 {
		t.awaitBeat(id)
		sent := t.now()
		err := t.transport.AppendEntries(id, target, args, resp)
		t.recordHeartbeat(id, err == nil, heartbeat{sent, t.now(), resp.LastLog})
		if err != nil || resp.Term > args.Term {
			t.repeatCommit(id)
		}
		return err
	}
	c := commit{args.Term, args.LeaderCommitIndex}
	onlyCommits := len(args.Entries) == 0 && args.PrevLogEntry == c.index
	if onlyCommits {
		t.awaitNews(id, c)
	}
	if err := t.await(id, args.Term); err != nil {
		return err
	}
	err := t.transport.AppendEntries(id, target, args, resp)
	if onlyCommits && err == nil && resp.Success {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.told[id] = c
	}
	return err
}

// attach tells the transport that r has started.
func (t *pausingTransport) attach(r *raft.Raft) {
	// Raft calls the filter from its main loop, after it has become a candidate and before it writes the next term.
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if o.Data == raft.Candidate && t.beside.lock(t.ctx) == nil {
			t.beside.unlock()
		}
		return false
	}))
	t.raft.Store(r)
}

// SetHeartbeatHandler implements raft.Transport. Raft handles heartbeats beside its main loop, so that a slow disk
// does not delay them. But one that changes the term or the role must go through that loop. A deposed leader could
// otherwise write an entry with its successor's term, and a candidate could overwrite its new term with the old one.
func (t *pausingTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if t.handleBeside(rpc, handle) {
			return
		}
		select {
		case t.received <- rpc:
		case <-t.ctx.Done():
			rpc.Respond(nil, raft.ErrTransportShutdown)
		}
	})
}

// handleBeside calls handle if the heartbeat changes neither the term nor the role, and reports whether it did.
func (t *pausingTransport) handleBeside(rpc raft.RPC, handle func(raft.RPC)) bool {
	r := t.raft.Load()
	if r == nil || t.beside.rLock(t.ctx) != nil {
		return false
	}
	defer t.beside.rUnlock()
	beat, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || r.State() != raft.Follower || beat.Term > r.CurrentTerm() {
		return false
	}
	handle(rpc)
	return true
}

// awaitNews blocks while the follower knows that the whole Raft log is committed. Raft would repeat that
// after each commitTimeout, which is most of an idle cluster's messages. The call is sent late, and not
// answered here, because Raft takes an answer as proof that this node still leads.
func (t *pausingTransport) awaitNews(id raft.ServerID, c commit) {
	news := t.news.Next()
	t.mu.Lock()
	known := t.told[id] == c
	t.mu.Unlock()
	if known && t.newest.Load() == c.index {
		select {
		case <-news:
		case <-t.ctx.Done():
		}
	}
}

// repeatCommit ends the wait of awaitNews for a follower. One that restarts has forgotten what is committed.
// One in a higher term must depose this leader, and Raft ignores the term in the answer to a heartbeat.
func (t *pausingTransport) repeatCommit(id raft.ServerID) {
	t.mu.Lock()
	delete(t.told, id)
	t.mu.Unlock()
	t.announce()
}

// idleAfter is how long after the last announce heartbeats begin to wait.
const idleAfter = time.Second

// announce ends the waits of awaitNews and awaitBeat.
func (t *pausingTransport) announce() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.newsAt = t.now()
	t.news.Notify()
}

// awaitBeat holds a heartbeat back until the clock shows a multiple of idleBeat, when the nodes wake to renew their
// leases anyway. It never lets two heartbeats be much further apart, as they would be over a slow link.
func (t *pausingTransport) awaitBeat(id raft.ServerID) {
	if t.idleBeat == 0 {
		return
	}
	news, now, wait := t.news.Next(), t.now(), background.UntilTick(t.idleBeat)
	t.mu.Lock()
	idle, gap := now.Sub(t.newsAt) > idleAfter, now.Add(wait).Sub(t.beats[id].sent)
	t.mu.Unlock()
	if !idle || gap > t.idleBeat+commitTimeout {
		return
	}
	select {
	case <-time.After(wait):
	case <-news:
	case <-t.ctx.Done():
	}
}

// appending ends the waits of awaitNews. It precedes the write, so that their calls end while the disk works.
func (t *pausingTransport) appending(last uint64) {
	t.newest.Store(last)
	t.announce()
}

// InstallSnapshot implements raft.Transport. It waits until the follower answers heartbeats, and
// then sends it a Raft snapshot.
func (t *pausingTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.await(id, args.Term); err != nil {
		return err
	}
	return t.transport.InstallSnapshot(id, target, args, resp, data)
}

// recordHeartbeat pauses sends to a follower after a failed heartbeat, and resumes them after a
// successful one.
func (t *pausingTransport) recordHeartbeat(id raft.ServerID, answered bool, beat heartbeat) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.beats, id)
	if answered {
		t.beats[id] = beat
	}
	resumed := t.silent[id]
	switch {
	case answered && resumed != nil:
		close(resumed)
		delete(t.silent, id)
	case !answered && resumed == nil:
		t.silent[id] = make(chan struct{})
	}
}

// lastIndex returns the index of the last entry in a follower's Raft log. ok is false unless the
// follower answered the latest heartbeat, and did so after since.
func (t *pausingTransport) lastIndex(id raft.ServerID, since time.Time) (last uint64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.beats[id]
	return b.last, b.at.After(since)
}

// canSucceed reports whether a follower has confirmed c, and has answered a heartbeat at since or later.
func (t *pausingTransport) canSucceed(id raft.ServerID, c commit, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.told[id] == c && !t.beats[id].at.Before(since)
}

// await blocks until the follower answers heartbeats. It fails if this node closes or is no longer
// the follower's leader in the given term.
func (t *pausingTransport) await(id raft.ServerID, term uint64) error {
	t.mu.Lock()
	resumed := t.silent[id]
	t.mu.Unlock()
	if resumed == nil {
		return nil
	}
	tick := time.NewTicker(leaderCheckInterval)
	defer tick.Stop()
	for t.isLeaderOf(id, term) {
		select {
		case <-resumed:
			return nil
		case <-t.ctx.Done():
			return errNotFollower
		case <-tick.C:
		}
	}
	return errNotFollower
}

// isLeaderOf reports whether this node is the leader in the given term and the Raft configuration
// contains the node id. It also returns true while Raft is still starting (t.raft is nil), so that
// a send to an unresponsive follower keeps waiting instead of failing.
func (t *pausingTransport) isLeaderOf(id raft.ServerID, term uint64) bool {
	r := t.raft.Load()
	return r == nil || r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == id })
}

// raftStream adapts a Stream to raft.StreamLayer.
type raftStream struct {
	Stream
	ctx context.Context // canceling ctx aborts dials and closes dialed connections
}

// Dial implements raft.StreamLayer. It opens a connection to target that extends its deadline for
// large messages and closes when s.ctx ends.
func (s raftStream) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	conn, err := s.Stream.Dial(ctx, string(target))
	if err != nil && s.ctx.Err() != nil {
		return nil, net.ErrClosed // which isRoutine knows
	}
	if err != nil {
		return nil, err
	}
	release := context.AfterFunc(s.ctx, func() { _ = conn.Close() })
	return &scaledTimeoutConn{Conn: conn, timeout: timeout, release: release}, nil
}

// scaledTimeoutConn is a connection that extends its deadline for large messages. Raft gives every
// message the same timeout. On a slow link, it would resend a large entry forever and never send
// the following ones.
type scaledTimeoutConn struct {
	net.Conn

	timeout  time.Duration // extra time for every bytesPerTimeout bytes written
	deadline time.Time     // deadline that Raft set before writing the message
	written  int64         // bytes written since the last SetDeadline
	release  func() bool   // cancels the automatic Close at the end of raftStream.ctx
}

// Close implements net.Conn.
func (c *scaledTimeoutConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// bytesPerTimeout is the number of written bytes that extends a Raft message's deadline by one RPC
// timeout. With a 2 s timeout, a link needs about 0.25 Mbit/s to meet the deadline, so two
// followers can share 1 Mbit/s.
const bytesPerTimeout = 64 << 10

// SetDeadline implements net.Conn.
func (c *scaledTimeoutConn) SetDeadline(t time.Time) error {
	c.deadline, c.written = t, 0
	return c.Conn.SetDeadline(t)
}

// Write implements net.Conn.
func (c *scaledTimeoutConn) Write(b []byte) (int, error) {
	before := c.written / bytesPerTimeout
	c.written += int64(len(b))
	if more := c.written / bytesPerTimeout; more > before && !c.deadline.IsZero() {
		if err := c.Conn.SetDeadline(c.deadline.Add(time.Duration(more) * c.timeout)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}
