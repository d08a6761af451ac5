package cluster

import (
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/cluster/discovery"
	"github.com/rlserver/rlserver/cluster/fitness"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/raftfsm"
)

// callPing is a call on the lease lane, where it does not queue behind requests. Request and reply are each a
// condition as JSON, or both are empty.
const callPing byte = 2

const (
	pingEvery     = 190 * time.Millisecond // no divisor of a second, so that pings cannot keep missing a regular stall
	pingsPerRound = 5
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

	cpu fitness.CPUMeter // only run uses it
}

func newSlowWatch(n *Node) *slowWatch {
	w := &slowWatch{n: n}
	w.measured.Store(&fitness.Report{})
	w.own.Store(new([]byte))
	return w
}

func (w *slowWatch) run() {
	n := w.n
	for tick, due := 1, n.now(); n.ctx.Err() == nil; tick++ {
		delay := n.now().Sub(due)
		w.cpu.Woke(delay)
		if delay.Abs() > n.scaled(time.Second) {
			due = n.now() // the ticks of a long pause are not made up for
		}
		contact := w.observeContacts()
		endsRound := tick%pingsPerRound == 0
		if endsRound {
			w.endRound(contact)
		}
		if endsRound || n.raft.Leader() == "" { // without a leader, only conditions tell of changes
			n.fitness.step()
			w.ping(*w.own.Load())
		} else {
			w.ping(nil)
		}
		due = due.Add(n.scaled(pingEvery))
		background.Sleep(n.ctx, due.Sub(n.now()))
	}
}

// ping calls all other members, and notes those whose reply would be too late for a forwarded request.
func (w *slowWatch) ping(payload []byte) {
	n := w.n
	for _, m := range n.raft.View().Members() {
		p, sent := n.knownPeer(m.ID), n.now()
		if p == nil {
			continue
		}
		p.presence.asked(sent)
		err := p.lease.Start(callPing, payload, n.scaled(statusTimeout), func(reply []byte, err error) {
			p.presence.pinged(err)
			switch took := n.now().Sub(sent); {
			case took <= n.usualTimeout():
			case took > n.scaled(pingsPerRound*pingEvery):
				p.presence.late.noteLong()
			default:
				p.presence.late.note()
			}
			w.hear(p, reply)
		})
		if err != nil {
			p.presence.pinged(err)
			p.presence.late.note()
		}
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
	judgment := n.verdicts.load()
	for _, m := range n.Members() {
		seen := discovery.Member{ID: m.ID, Votes: m.Votes, Heard: m.ID == n.ID(), Gone: m.Epoch == 0 || m.Leaves}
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
