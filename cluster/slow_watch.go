package cluster

import (
	"encoding/json"
	"errors"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/base/background"
	"github.com/rlserver/rlserver/internal/base/discovery"
)

// callPing is a call on the lease lane, where it does not queue behind requests. Request and reply are each a
// condition as JSON, or both are empty. Members before 0.6.0 refuse it, which shows their speed just as well.
const callPing byte = 2

const (
	pingEvery     = 190 * time.Millisecond // no divisor of a second, so that pings cannot keep missing a regular stall
	pingsPerRound = 5
)

// condition is what a member tells the others in each round, so that all of them can judge who is slow.
type condition struct {
	Slow   []string `json:"slow,omitempty"`   // IDs of the members that run, but keep answering pings late or not at all
	Silent []string `json:"silent,omitempty"` // IDs of the members from which it hears nothing

	AutoDrain bool   `json:"auto_drain"`
	CPU       cpuUse `json:"cpu"`
	Memory    int64  `json:"memory"`
	MaxMemory int64  `json:"max_memory"`

	// A member that nobody can call gets no Raft log, and learns of its drain from these fields.
	Applied uint64 `json:"applied"`
	Drained string `json:"drained,omitempty"` // an ID

	Contact discovery.Contact `json:"contact,omitzero"` // members before 0.7.0 omit it

	heard time.Time // by the receiver's forwarder.now
}

// slowWatch pings the other members, and passes their conditions to an autoDrain.
type slowWatch struct {
	n     *Node
	cpu   cpuMeter
	drain autoDrain
	own   atomic.Pointer[[]byte] // this node's encoded condition; empty in the first round
}

func newSlowWatch(n *Node) *slowWatch {
	w := &slowWatch{n: n, drain: autoDrain{n: n}}
	w.own.Store(new([]byte))
	return w
}

func (w *slowWatch) run() {
	n := w.n
	for tick, due := 1, n.now(); n.ctx.Err() == nil; tick++ {
		delay := n.now().Sub(due)
		w.cpu.woke(delay)
		if delay.Abs() > n.scaled(time.Second) {
			due = n.now() // the ticks of a long pause are not made up for
		}
		contact := n.observeContacts()
		if tick%pingsPerRound == 0 {
			w.endRound(contact)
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
		p.pulse.unanswered.Add(1)
		err := p.lease.Start(callPing, payload, n.scaled(statusTimeout), func(reply []byte, err error) {
			p.pulse.record(err)
			switch took := n.now().Sub(sent); {
			case took <= n.usualTimeout():
			case took > n.scaled(pingsPerRound*pingEvery):
				p.pings.noteLong()
			default:
				p.pings.note()
			}
			w.hear(p, reply)
		})
		if err != nil {
			p.pulse.record(err)
			p.pings.note()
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

func (w *slowWatch) endRound(contact discovery.Contact) {
	n, view := w.n, w.n.raft.View()
	own := w.measure()
	own.Applied, own.Contact = view.Index, contact
	conditions, newest := map[string]*condition{n.ID(): own}, &condition{}
	for _, m := range view.Members() {
		if m.Slow {
			own.Drained = m.ID
		}
		p := n.knownPeer(m.ID)
		if p == nil {
			continue
		}
		if p.pings.endRound(); m.Leaves {
			p.pings.forget()
		}
		if c := p.condition.Load(); c != nil && n.now().Sub(c.heard) < n.scaled(aliveFor) {
			if conditions[m.ID] = c; c.Applied > newest.Applied {
				newest = c
			}
		} else if m.Epoch == 0 || !n.alive(p) { // a member before 0.6.0 never sends a condition
			own.Silent = append(own.Silent, m.ID)
			p.breaker.late.note()
			p.pings.forget() // or it would be slow when it returns
		}
		if p.pings.lasts() {
			own.Slow = append(own.Slow, m.ID)
		}
	}
	n.endCallRound()
	if text, err := json.Marshal(own); err == nil {
		w.own.Store(&text)
	}
	suspect := w.drain.step(view, conditions)
	// Only the others say so, because a node that hears none has nowhere to send its callers.
	n.drainedSlow.Store(newest.Drained == n.ID() || suspect.ID == n.ID() && suspect.Drains)
}

// measure returns the part of this node's condition that is about itself.
func (w *slowWatch) measure() *condition {
	cfg := &w.n.cfg
	if cfg.AutoDrain == nil {
		return &condition{}
	}
	use := cfg.AutoDrain()
	return &condition{AutoDrain: true, Memory: use.Memory, MaxMemory: use.MaxMemory, CPU: w.cpu.endRound(w.n.now(), use.CPU, use.Cores)}
}

var errDrainedSlow = errors.New("this node is drained, because it was slow for the other members")

// Fit returns an error if callers should ask another member, because this one is drained for being slow, or its state
// differs from that of the majority.
func (n *Node) Fit() error {
	if n.damaged() {
		return errStateDiffers
	}
	if n.drainedSlow.Load() {
		return errDrainedSlow
	}
	return nil
}
