package memcluster

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
)

// ErrTimedOut is the error of a forwarded request whose outcome is unknown.
var ErrTimedOut = errors.New("no answer in time")

// Message is a forwarded request.
type Message struct {
	From, To int // indexes of Cluster.Nodes
	Request  []byte

	cluster   *Cluster
	questions decide.Questions
	index     int
}

// Execute runs the request on its owner at the time now, and returns the reply. It may be called after
// Answer, for a request that arrives after its sender has given up.
func (m *Message) Execute(now int64) ([]byte, error) {
	c, request := m.cluster, m.Request
	if err := c.Down[m.To]; err != nil {
		return nil, err
	}
	if c.BeforeExecute != nil {
		request = c.BeforeExecute(request)
	}
	if c.Refuse != nil {
		if err := c.Refuse(request, now); err != nil {
			return nil, refused(err)
		}
	}
	call := c.Nodes[m.To].BeginForwarded(m.From < c.options.Members, 1, now)
	reply, err := call.Answer(nil, request)
	if err != nil {
		err = refused(err)
	}
	if !call.Holds() {
		reply, err = nil, ErrTimedOut
	}
	if c.AfterExecute != nil {
		c.AfterExecute()
	}
	return reply, err
}

// refused returns what the sender gets of an owner's error.
func refused(err error) error {
	return fmt.Errorf("%w: %w", decide.ErrNotExecuted, owner.ReadRefusal(owner.AppendRefusal(nil, err)))
}

// Answer passes a reply or an error to the sender.
func (m *Message) Answer(reply []byte, err error) { m.questions.Answered(m.index, reply, err) }

// Deliver executes and answers the request now.
func (m *Message) Deliver() { m.Answer(m.Execute(m.cluster.Now())) }

// remote connects a node to the network.
type remote struct{ node *Node }

// Ask implements decide.Forwarder.
func (r remote) Ask(q decide.Questions) {
	c := r.node.cluster
	for i := range q.Len() {
		slot, request := q.Question(i)
		m := &Message{
			From:      r.node.index,
			To:        int(slot) % c.options.Members,
			Request:   bytes.Clone(request),
			cluster:   c,
			questions: q,
			index:     i,
		}
		c.Forwarded.Add(1)
		if c.Link != nil {
			c.Link(m)
		} else {
			m.Deliver()
		}
	}
}
