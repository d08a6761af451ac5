package cluster

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/lease"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// leaseLoop renews this node's lease (its time-limited right to serve slots) and tracks which slots
// the node may serve. The lease protocol has its own goroutine and connections, so it never waits
// for the disk or the Raft log.
type leaseLoop struct {
	n     *Node
	cfg   lease.Config
	node  *lease.Node
	inbox chan leaseMessage // lease messages from other nodes

	leads       bool
	registering atomic.Bool
	takingOver  atomic.Int32 // takeover proposals in flight

	current      atomic.Pointer[leaseState]    // the published lease and Raft view; never nil
	changeUntil  atomic.Int64                  // a change of voters is pending until this Boottime
	blockers     atomic.Pointer[voterBlockers] // nodes that block a change of voters; nil if unknown
	marks        [slots]slotMarks
	slotsChanged chan struct{}            // wakes prepare after slot owners have changed
	moved        [slots]background.Signal // wakes the requests that wait for a slot's handover
	lapses       atomic.Uint64            // how often the lease expired unintentionally
	stopped      atomic.Bool              // the node gives up its lease, because it stops or is damaged
	margins      *margins
	notifier     servingNotifier
}

// slotMarks records whether one slot is ready to be served here, and how far its handover has
// progressed. Each field holds a slot version, and applies only while that is the current one.
// Every decision reads the marks, so they are adjacent in memory.
type slotMarks struct {
	ready  atomic.Uint64 // slot version for which the buckets are ready to be served
	closed atomic.Uint64 // slot version for which no new request may start
	frozen atomic.Uint64 // slot version for which no decision may be confirmed
	copied atomic.Uint64 // slot version for which an incoming handover has delivered the buckets
}

// leaseMessage is a lease request or reply from another node.
type leaseMessage struct {
	from    lease.NodeID
	message lease.Message
	reply   *bus.Reply // nil if the message is itself a reply
}

// leaseState is an immutable snapshot of the lease and the Raft view. Together they determine which
// slots this node may serve.
type leaseState struct {
	view  *leaseView
	lease lease.Lease
	self  uint16 // this node's number in the view's slot table; 0 means that it owns no slots
	held  bool   // the lease was valid when this snapshot was published
}

// owns returns the version of a slot, and whether this node is its owner.
func (s *leaseState) owns(slot uint16) (version uint64, own bool) {
	owner, version := s.view.view.OwnerNumber(slot)
	return version, s.self != 0 && owner == s.self
}

// voterBlockers lists the nodes that have not confirmed that they use the current set of voters.
type voterBlockers struct {
	voters uint64 // Raft log index of the set of voters
	nodes  []lease.NodeID
}

// inboxSize limits the queued lease messages. Dropping one is safe, because the protocol retries.
const inboxSize = 1024

// maxTakeOvers limits the takeover proposals in flight.
const maxTakeOvers = 16

// newLeaseLoop returns the lease loop for a node that has just registered.
func newLeaseLoop(n *Node) *leaseLoop {
	l := &leaseLoop{n: n, cfg: n.leaseConfig(), inbox: make(chan leaseMessage, inboxSize), slotsChanged: make(chan struct{}, 1), margins: newMargins()}
	l.notifier.observer = n.cfg.Serving
	l.slotsChanged <- struct{}{}
	l.node = lease.New(l.cfg, n.raft.Nonce(), n.cfg.Boottime())
	l.current.Store(l.withLatestView(leaseState{}))
	return l
}

// withLatestView returns s with the latest Raft view, and with this node's number in it. A state never has one
// without the other: prepare would take this node's slots for those of others, and delete their buckets.
func (l *leaseLoop) withLatestView(s leaseState) *leaseState {
	s.view = newLeaseView(l.n.raft.View())
	s.self = s.view.view.NodeNumber(string(l.cfg.Self))
	return &s
}

func (n *Node) leaseConfig() lease.Config {
	c := lease.DefaultConfig(lease.NodeID(n.raft.ID()))
	m := int64(n.cfg.Multiplier)
	c.Lease, c.Poll, c.Guard = c.Lease*m, c.Poll*m, c.Guard*m
	// The requests serve as pings. All nodes send them at the same time, so that each wakes once.
	c.Tick = int64(pingEvery) * m
	c.Phase = c.Tick - (n.cfg.Boottime()+int64(background.UntilTick(time.Duration(c.Tick))))%c.Tick
	return c
}

func (l *leaseLoop) run() {
	clock := l.n.cfg.Boottime
	timer := time.NewTimer(0)
	defer timer.Stop()
	l.observe()
	first := l.node.Observe(clock(), l.current.Load().view)
	l.publish(first.Lease, clock())
	l.perform(first, leaseMessage{})
	for {
		reached, cancelWait := l.n.raft.Reached(l.current.Load().view.Applied() + 1)
		var out lease.Output
		var m leaseMessage
		select {
		case <-l.n.ctx.Done():
			cancelWait()
			return
		case <-reached:
			l.observe()
			out = l.node.Observe(clock(), l.current.Load().view)
		case m = <-l.inbox:
			out = l.node.Receive(clock(), m.from, m.message)
		case <-timer.C:
			out = l.node.Tick(clock())
		}
		cancelWait()
		l.updateLeadership(clock())
		l.publish(out.Lease, clock())
		l.perform(out, m)
		due := l.node.Due()
		if s := l.current.Load(); s.held && !s.lease.Sole {
			due = min(due, s.lease.Until) // wake up in time to stop serving when the lease expires
		}
		timer.Reset(max(time.Duration(due-clock()), time.Millisecond))
	}
}

// observe publishes the latest Raft view. If slots have changed, it wakes waiting requests and the
// prepare goroutine.
func (l *leaseLoop) observe() {
	old := l.current.Load()
	next := l.withLatestView(*old)
	// Keep the lease across a change of voters until publish replaces it, or requests in between
	// would get the fallback. That is safe, because this node reports the new voters only afterwards.
	next.lease.Voters = next.view.VotersIndex()
	same := next.view.view.SameSlots(old.view.view)
	if !same {
		l.carryOver(old, next)
	}
	l.current.Store(next)
	if same {
		return
	}
	for slot := range l.moved {
		l.moved[slot].Notify()
	}
	l.notifyChanges(old)
	select {
	case l.slotsChanged <- struct{}{}:
	default:
	}
}

// carryOver keeps a slot ready if its version has changed but no other node has served it in
// between, as after an aborted handover.
func (l *leaseLoop) carryOver(old, next *leaseState) {
	for slot := range uint16(slots) {
		before, owned := old.owns(slot)
		after, owns := next.owns(slot)
		if owned && owns && before != after && next.view.view.Slot(slot).GoesOn(before) {
			l.marks[slot].ready.CompareAndSwap(before, after)
		}
	}
}

// releaseEvery is the interval at which unneeded buckets of other nodes' slots are released.
const releaseEvery = 10 * time.Second

// prepare readies the buckets of newly owned slots for serving, and lets the store delete unneeded
// buckets of other nodes' slots. It has its own goroutine, because deleting many buckets would
// delay lease renewals.
//
// After a change in the Raft log, it visits only the slots that have changed. The first pass and the
// periodic ones visit all, because the store's answer also depends on the time and on received data.
func (l *leaseLoop) prepare() {
	before := l.current.Load().view.view
	l.n.catchUp(before)
	var prepared [slots]uint64 // the last prepared version of each slot
	var visited *raftfsm.View  // the view of the last pass; nil if the next one must visit all slots
	ticker := time.NewTicker(releaseEvery)
	defer ticker.Stop()
	for {
		select {
		case <-l.n.ctx.Done():
			return
		case <-l.slotsChanged:
		case <-ticker.C:
			visited = nil
		}
		s := l.current.Load()
		var lost [LostAll + 1]int
		dead := map[string]bool{}
		for slot := range s.view.view.ChangedSlots(visited) {
			version, own := s.owns(slot)
			if copies := l.n.cfg.Copies; copies != nil {
				gaps := s.view.view.Gaps(slot)
				copies.SetGaps(slot, version, gaps, gaps.Awaits(string(l.cfg.Self)))
			}
			if !own {
				prepared[slot] = 0
				l.release(slot, s)
				continue
			}
			if prepared[slot] == version {
				continue
			}
			if l.n.cfg.Counts != nil {
				info := s.view.view.Slot(slot)
				loss := l.n.cfg.Counts.Prepare(slot, info)
				if lost[loss]++; loss != LostNothing {
					dead[before.Slot(slot).Owner] = true
				}
			}
			prepared[slot] = version
			// Start serving the slot, unless carryOver has kept it served across the version
			// change.
			if l.marks[slot].ready.Load() != version {
				l.notifyStart(slot, version)
				l.marks[slot].ready.Store(version)
				l.moved[slot].Notify()
			}
		}
		l.n.losses.report(l.n.cfg.Log, lost, dead)
		before, visited = s.view.view, s.view.view
	}
}

// release marks a slot that this node does not own as not ready, and lets the store delete its
// buckets.
func (l *leaseLoop) release(slot uint16, s *leaseState) {
	l.marks[slot].ready.Store(0)
	if info := s.view.view.Slot(slot); info.Owner != "" && l.n.cfg.Counts != nil {
		follows := s.self != 0 && s.view.view.ReplicaNumber(slot) == s.self
		l.n.cfg.Counts.Release(slot, info.Version, s.view.Epoch(lease.NodeID(info.Owner)), follows)
	}
}

// publish makes a lease visible to request handlers. It must run before the messages of the same
// protocol step are sent.
func (l *leaseLoop) publish(next lease.Lease, now int64) {
	old := l.current.Load()
	if l.stopped.Load() {
		next = lease.Lease{}
	}
	held := next.Valid(old.view, l.cfg.Self, now)
	if old.held && !held && !l.stopped.Load() {
		l.lapses.Add(1)
		l.margins.record(0, now)
	}
	if old.held && held && next.Until > old.lease.Until {
		l.margins.record(old.lease.Until-now, now)
	}
	if next != old.lease || held != old.held {
		until := leaseExpiry(next, held)
		if until > leaseExpiry(old.lease, old.held) {
			l.notifyLease(until)
		}
		l.current.Store(&leaseState{view: old.view, lease: next, self: old.self, held: held})
		if until < leaseExpiry(old.lease, old.held) {
			l.notifyLease(until)
		}
	}
	if l.leads {
		l.blockers.Store(&voterBlockers{old.view.VotersIndex(), l.node.ChangeBlockedBy()})
	}
}

// updateLeadership informs the lease protocol whether this node is the Raft leader, and whether a
// change of voters is pending.
func (l *leaseLoop) updateLeadership(now int64) {
	leads := l.n.raft.Leading()
	switch {
	case leads && !l.leads:
		l.node.Lead(now)
	case !leads && l.leads:
		l.node.Follow()
		l.blockers.Store(nil)
	}
	l.leads = leads
	l.node.WantChange(leads && now < l.changeUntil.Load())
}

// perform carries out one step of the lease protocol: it registers this node again, proposes
// takeovers and sends messages, as out demands. If another node's request caused the step, the
// first message for that node becomes the reply to its call.
func (l *leaseLoop) perform(out lease.Output, cause leaseMessage) {
	if l.n.must(activity.Quit) {
		out = asVoterOnly(out)
	}
	if out.Register != nil && l.registering.CompareAndSwap(false, true) {
		r := *out.Register
		l.n.spawn(func() { l.register(r) })
	}
	for _, t := range out.TakeOvers {
		if l.takingOver.Add(1) > maxTakeOvers {
			l.takingOver.Add(-1)
			continue // the lease protocol will propose the takeover again
		}
		l.n.spawn(func() { l.takeOver(t) })
	}
	for _, e := range out.Send {
		if cause.reply != nil && e.To == cause.from {
			cause.reply.Send(lease.Encode(nil, e.Message))
			cause.reply = nil
			continue
		}
		l.send(e)
	}
	if slices.ContainsFunc(out.Send, renews) {
		l.n.pings.noteRenewal()
	}
	if cause.reply != nil {
		cause.reply.Refuse("this node cannot answer lease requests yet")
	}
}

// asVoterOnly returns out without what keeps this node's own lease. The voters then take its slots over, as after a crash.
func asVoterOnly(out lease.Output) lease.Output {
	out.Register = nil
	out.Send = slices.DeleteFunc(out.Send, renews)
	return out
}

func renews(e lease.Envelope) bool {
	_, is := e.Message.(lease.Request)
	return is
}

// send sends a lease request. The reply arrives in the inbox. After a failure, the lease protocol sends another one.
func (l *leaseLoop) send(e lease.Envelope) {
	p, err := l.n.peer(string(e.To))
	if err != nil {
		return
	}
	l.n.pings.call(p, callLease, lease.Encode(nil, e.Message), func(reply []byte) {
		if m, err := lease.Decode(reply); err == nil {
			l.enqueue(leaseMessage{from: e.To, message: m})
		}
	})
}

// enqueue passes a message to the lease loop. If the inbox is full, it drops the message and
// returns false.
func (l *leaseLoop) enqueue(m leaseMessage) bool {
	select {
	case l.inbox <- m:
		return true
	default:
		return false
	}
}

// handle queues a lease request from another node, or answers its ping.
func (l *leaseLoop) handle(from *bus.Conn, kind byte, payload []byte, reply bus.Reply) {
	if kind == callPing {
		l.n.pings.handlePing(from, payload, reply)
		return
	}
	m, err := lease.Decode(payload)
	switch {
	case kind != callLease || err != nil:
		reply.Refuse("not a valid lease request")
	case l.n.verdicts.load().Demands(from.Peer().Name, activity.RefuseLease) != nil:
		reply.Refuse("the caller is drained, and cannot be reached")
	case !l.enqueue(leaseMessage{lease.NodeID(from.Peer().Node), m, &reply}):
		reply.Refuse("too many lease requests are queued")
	}
}

// register records this node in the Raft log again after the cluster has declared it dead, so that
// it can get a new lease. A refused registration is fatal.
func (l *leaseLoop) register(r lease.Register) {
	defer l.registering.Store(false)
	ctx, cancel := context.WithTimeout(l.n.ctx, l.n.scaled(serveTimeout))
	defer cancel()
	err := l.n.raft.Register(ctx, r.Nonce.Count, uint64(r.Lease))
	switch {
	case raftfsm.Refused(err):
		l.n.fail(err)
	case err == nil:
		l.n.cfg.Log.Info("registered again", "epoch", l.n.raft.Epoch())
	}
}

// takeOver proposes to distribute the slots of an unresponsive node among the other members.
func (l *leaseLoop) takeOver(t lease.TakeOver) {
	defer l.takingOver.Add(-1)
	if allStopping(l.n.raft.View(), string(t.Node)) {
		// The whole cluster is stopping. The unresponsive node keeps its slots, because its disk
		// has newer data than its replicas.
		return
	}
	command := raftfsm.TakeOver{Node: string(t.Node), Epoch: t.Epoch, Targets: l.takeoverTargets(t.Node, t.Silent...)}
	for _, w := range t.Witnesses {
		command.Witnesses = append(command.Witnesses, raftfsm.Witness{ID: string(w.Node), Epoch: w.Epoch})
	}
	name := l.n.nameOf(string(t.Node))
	err := l.n.propose(l.n.ctx, command)
	switch {
	case err == nil:
		l.n.cfg.Log.Warn("an unresponsive node was declared down", "node", name, "epoch", t.Epoch)
	case errors.Is(err, policy.ErrOutcomeUnknown), errors.Is(err, policy.ErrNotWritten):
		l.n.cfg.Log.Warn("cannot declare an unresponsive node down; retrying", "node", name, "err", err)
	}
}

// takeoverTargets returns the IDs of the members that may receive a failed node's slots. It prefers
// responsive members that accept slots or replicate that node. Without any, it returns all other
// members that are up.
//
// A silent member still counts as alive for a while. If it got slots, its own takeover would follow, and
// the slots would await counts that it never had.
func (l *leaseLoop) takeoverTargets(except lease.NodeID, silent ...lease.Suspect) (ids []string) {
	var up []string
	followers := l.n.raft.View().Followers(string(except))
	for _, m := range l.n.Members() {
		if m.ID == string(except) || m.Epoch == 0 {
			continue
		}
		up = append(up, m.ID)
		responds := m.Alive && !slices.Contains(silent, lease.Suspect{Node: lease.NodeID(m.ID), Epoch: m.Epoch})
		if responds && (m.Takes() || followers[m.ID] > 0) {
			ids = append(ids, m.ID)
		}
	}
	if len(ids) == 0 {
		ids = up
	}
	slices.Sort(ids)
	return ids
}

// margin returns the remaining lease time, or 0 without a lease. sole is true if this node is the
// only voter.
func (l *leaseLoop) margin() (left time.Duration, sole bool) {
	s := l.current.Load()
	now := l.n.cfg.Boottime()
	if !s.lease.Valid(s.view, l.cfg.Self, now) {
		return 0, false
	}
	return time.Duration(s.lease.Until - now), s.lease.Sole
}

// votersMayChange reports whether the Raft voters may change without endangering leases. by names
// the nodes that have not confirmed that they use the current set for their leases. ok is false
// until the lease loop has started. The method implements raftfsm.Config.VotersMayChange, which the
// leader polls while it wants a change.
func (n *Node) votersMayChange(index uint64) (by []string, ok bool) {
	l := n.leases.Load()
	if l == nil {
		return nil, false
	}
	l.changeUntil.Store(n.cfg.Boottime() + 2*l.cfg.Lease)
	b := l.blockers.Load()
	if b == nil || b.voters != index {
		return nil, false
	}
	for _, id := range b.nodes {
		by = append(by, n.nameOf(string(id)))
	}
	return by, len(by) == 0
}

// leaseView adapts a raftfsm.View to the interface that package lease reads.
type leaseView struct {
	view       *raftfsm.View
	registered []lease.NodeID
	voters     []lease.NodeID
	longest    int64
}

var _ lease.Replicated = (*leaseView)(nil)

func newLeaseView(view *raftfsm.View) *leaseView {
	v := &leaseView{view: view}
	for _, m := range view.Members() {
		if m.Epoch != 0 {
			v.registered = append(v.registered, lease.NodeID(m.ID))
			v.longest = max(v.longest, int64(m.Lease))
		}
	}
	slices.Sort(v.registered)
	for _, id := range view.Voters {
		v.voters = append(v.voters, lease.NodeID(id))
	}
	return v
}

// Applied implements lease.Replicated.
func (v *leaseView) Applied() uint64 { return v.view.Index }

func (v *leaseView) member(id lease.NodeID) raftfsm.Member {
	m, _ := v.view.Member(string(id))
	return m
}

// Epoch implements lease.Replicated.
func (v *leaseView) Epoch(id lease.NodeID) uint64 { return v.member(id).Epoch }

// Nonce implements lease.Replicated.
func (v *leaseView) Nonce(id lease.NodeID) lease.Nonce {
	m := v.member(id)
	return lease.Nonce{Start: m.Nonce, Count: m.Count}
}

// Lease implements lease.Replicated.
func (v *leaseView) Lease(id lease.NodeID) int64 { return int64(v.member(id).Lease) }

// LongestLease implements lease.Replicated.
func (v *leaseView) LongestLease() int64 { return v.longest }

// Registered implements lease.Replicated.
func (v *leaseView) Registered() []lease.NodeID { return v.registered }

// Voters implements lease.Replicated.
func (v *leaseView) Voters() []lease.NodeID { return v.voters }

// VotersIndex implements lease.Replicated.
func (v *leaseView) VotersIndex() uint64 { return v.view.VotersIndex }

// Owner implements lease.Replicated.
func (v *leaseView) Owner(slot uint16) (node lease.NodeID, version uint64) {
	s := v.view.Slot(slot)
	return lease.NodeID(s.Owner), s.Version
}
