package cluster

import (
	"bytes"
	"errors"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/report/denylog"
)

// servedDenials is the log that a member shares with other nodes, and the clock of its times.
type servedDenials struct {
	log *denylog.Log
	now func() int64
}

// ServeDenials lets other nodes search this member's log, and gateways add to it. Call it before
// ServeDecisions.
func (n *Node) ServeDenials(log *denylog.Log, now func() int64) { n.denials = servedDenials{log, now} }

func (n *Node) handleDenials(from *bus.Conn, kind byte, payload []byte, reply bus.Reply) {
	if n.denials.log == nil {
		reply.Refuse("this node does not log its denials")
		return
	}
	payload = bytes.Clone(payload)
	n.handleAsync(from, kind, reply, func() {
		if kind == callGatewayDenials {
			sendOrRefuse(reply, nil, n.denials.log.Put(payload))
			return
		}
		answer, err := n.denials.log.Answer(payload, n.denials.now())
		sendOrRefuse(reply, answer, err)
	})
}

// MemberDenials searches the logs of all other members but those in skip, and names the members that do
// not answer. It waits as long as MemberActivity.
func (n *forwarder) MemberDenials(ids []denylog.ID, skip []string) (all []denylog.Run, missing []string) {
	for _, reply := range n.askMembers(callDenials, denylog.Question(ids), skip) {
		if runs, err := denylog.ReadAnswer(reply.data); err == nil {
			all = append(all, runs...)
		} else {
			missing = append(missing, reply.name)
		}
	}
	return all, missing
}

// SendDenials moves denials from the gateway's log to that of its member. Call it every second. After an
// unknown outcome they are dropped, so that none counts twice.
func (g *Gateway) SendDenials(log *denylog.Log) {
	data := log.Take()
	if len(data) > 0 && errors.Is(g.tellMember(callGatewayDenials, data), bus.ErrNotDone) {
		_ = log.Put(data) // Take has encoded it
	}
}
