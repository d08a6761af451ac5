package cluster

import (
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/discovery"
	"github.com/rlserver/rlserver/cluster/fitness"
	"github.com/rlserver/rlserver/raftfsm"
)

// callPing is a call on the lease lane, where it does not queue behind requests. Request and reply are each a
// condition as JSON, or both are empty.
const callPing byte = 2

const (
	pingEvery     = raftfsm.IdleBeat
	pingsPerRound = 5
	renewalGrace  = 5 * time.Millisecond // less than the delay from which fitness.CPUMeter counts a timer as late
)

// condition is what a member tells the others in each round.
type condition struct {
	fitness.Report

	Contact discovery.Contact `json:"contact,omitzero"`

	heard time.Time // by the receiver's forwarder.now
}

// slowWatch pings the other members, and exchanges conditions with them.
type slowWatch struct {
	n        *Node
	measured atomic.Pointer[fitness.Report] // in the last round; never nil
	own      atomic.Pointer[[]byte]         // this node's encoded condition; empty in the first round

	// renewed has a value after the lease loop has sent its requests. They stand in for the pings to their voters.
	renewed chan struct{}

	// Only run uses these.
	cpu     fitness.CPUMeter
	traffic fitness.TrafficMeter
}

func newSlowWatch(n *Node) *slowWatch {
	w := &slowWatch{n: n, renewed: make(chan struct{}, 1)}
	w.measured.Store(&fitness.Report{})
	w.own.Store(new([]byte))
	return w
}

func (w *slowWatch) run() {
	n := w.n
	every, renewed, ticks := n.scaled(pingEvery), false, 0
	for due := n.now(); n.ctx.Err() == nil; {
		// A stall counts as the ticks that it has delayed, up to those of a round.
		for delay := min(n.now().Sub(due), (pingsPerRound-1)*every); delay > -every/2; delay -= every {
			w.cpu.Woke(delay)
			ticks++
		}
		contact := w.observeContacts()
		endsRound := ticks >= pingsPerRound
		if endsRound {
			ticks = 0
			w.endRound(contact)
		}
		var payload []byte
		if endsRound || n.raft.Leader() == "" { // without a leader, only conditions tell of changes
			n.fitness.step()
			payload = *w.own.Load()
		} else if n.raft.View().Home == n.ID() { // a flood can fill its memory within a round
			w.measureMemory()
			n.fitness.step()
		}
		w.ping(payload, renewed)
		due = n.now().Add(every)
		renewed = w.awaitTick()
	}
}

// awaitTick waits for the next requests of the lease loop, so that the process wakes once for both. It returns false if
// those have not come in time.
func (w *slowWatch) awaitTick() (renewed bool) {
	select {
	case <-w.renewed:
		return true
	case <-time.After(w.n.scaled(pingEvery) + renewalGrace):
	case <-w.n.ctx.Done():
	}
	return false
}

// noteRenewal tells the watch that the lease loop has asked all voters.
func (w *slowWatch) noteRenewal() {
	select {
	case w.renewed <- struct{}{}:
	default:
	}
}

// ping calls all other members. It needs no empty ping for a voter that has just been asked to renew the lease.
func (w *slowWatch) ping(payload []byte, renewed bool) {
	view := w.n.raft.View()
	for _, m := range view.Members() {
		asked := renewed && view.Votes(m.ID) && payload == nil
		if p := w.n.knownPeer(m.ID); p != nil && !asked {
			w.call(p, callPing, payload, func(reply []byte) { w.hear(p, reply) })
		}
	}
}

// call makes a call on the lease lane, and passes a reply to answered. It notes a peer whose reply would be too late for
// a forwarded request.
func (w *slowWatch) call(p *peer, kind byte, payload []byte, answered func(reply []byte)) {
	n := w.n
	sent := n.now()
	p.presence.asked(sent)
	err := p.lease.Start(kind, payload, n.scaled(statusTimeout), func(reply []byte, err error) {
		p.presence.pinged(err)
		switch took := n.now().Sub(sent); {
		case took <= n.usualTimeout():
		case took > n.scaled(pingsPerRound*pingEvery):
			p.presence.late.noteLong()
		default:
			p.presence.late.note()
		}
		if err == nil {
			answered(reply)
		}
	})
	if err != nil {
		p.presence.pinged(err)
		p.presence.late.note()
	}
}

// measureMemory updates the memory in the last round's report.
func (w *slowWatch) measureMemory() {
	if use := w.n.cfg.AutoDrain; use != nil {
		own := *w.measured.Load()
		own.Memory = use().Memory
		w.measured.Store(&own)
	}
}

func (w *slowWatch) handlePing(from *bus.Conn, payload []byte, reply bus.Reply) {
	p := w.n.knownPeer(from.Peer().Node)
	if p == nil || len(payload) == 0 {
		reply.Send(nil)
		return
	}
	w.hear(p, payload)
	reply.Send(*w.own.Load())
}

func (w *slowWatch) hear(p *peer, payload []byte) {
	if len(payload) == 0 {
		return
	}
	if c := (&condition{heard: w.n.now()}); json.Unmarshal(payload, c) == nil {
		p.condition.Store(c)
	}
}

// recent returns the peer's report, or nil if it has sent none lately.
func (n *forwarder) recent(p *peer) *fitness.Report {
	if c := p.condition.Load(); c != nil && n.now().Sub(c.heard) < n.scaled(aliveFor) {
		return &c.Report
	}
	return nil
}

func (w *slowWatch) endRound(contact discovery.Contact) {
	n := w.n
	own := n.endRound()
	if n.cfg.AutoDrain != nil {
		use := n.cfg.AutoDrain()
		own.AutoDrain, own.Memory, own.MaxMemory = use.AutoDrain, use.Memory, use.MaxMemory
		own.CPU = w.cpu.EndRound(n.now(), use.CPU, use.Cores)
		own.Traffic = w.traffic.EndRound(n.now(), fitness.Traffic{
			Asked: float64(use.Decisions), Forwarded: float64(n.forwarded.Load()), FromGateways: float64(n.handler.fromGateways.Load()),
		})
	}
	w.measured.Store(&own)
	if text, err := json.Marshal(condition{Report: *w.report(n.raft.View()), Contact: contact}); err == nil {
		w.own.Store(&text)
	}
}

// report returns this node's report. It has these fields also on a node that sends no pings.
func (w *slowWatch) report(view *raftfsm.View) *fitness.Report {
	own := *w.measured.Load()
	own.Applied, own.Policies, own.Owners = view.Index, view.PoliciesIndex, view.OwnersIndex()
	own.HasLeader = w.n.raft.Leader() != ""
	if syncs := w.n.cfg.Syncs; syncs != nil {
		own.Syncs = syncs()
	}
	return &own
}

// reports returns the recent reports by ID, with this node's.
func (w *slowWatch) reports(view *raftfsm.View) map[string]*fitness.Report {
	all := map[string]*fitness.Report{w.n.ID(): w.report(view)}
	for _, m := range view.Members() {
		if p := w.n.knownPeer(m.ID); p != nil {
			if r := w.n.recent(p); r != nil {
				all[m.ID] = r
			}
		}
	}
	return all
}

// unheardAfter is the silence after which Redis clients should leave a peer: that of four pings.
const unheardAfter = 4*pingEvery - pingEvery/2

// observeContacts passes the state of all members to Config.Observe, and returns what to tell them.
func (w *slowWatch) observeContacts() (own discovery.Contact) {
	n := w.n
	if n.cfg.Observe == nil {
		return own
	}
	var members []discovery.Member
	judgment, view := n.verdicts.load(), n.raft.View()
	ranks := map[string]int{view.Home: 1, view.Heir(): 2}
	for _, m := range n.Members() {
		seen := discovery.Member{ID: m.ID, Votes: m.Votes, Heard: m.ID == n.ID(), Gone: m.Epoch == 0 || m.Leaves, Rank: ranks[m.ID]}
		if p := n.knownPeer(m.ID); p != nil {
			seen.Heard = n.answersWithin(p, unheardAfter)
			seen.Gone = seen.Gone || p.presence.portClosed.Load()
			if c := p.condition.Load(); c != nil {
				seen.Contact = c.Contact
			}
			seen.Welcomes = seen.Welcomes && !seen.Gone // its last condition may be from before a stop or a crash
		}
		seen.Heard = seen.Heard && !judgment.Uncalled(m.Name) // so that such a node names the same master as the others
		members = append(members, seen)
	}
	return n.cfg.Observe(members)
}
