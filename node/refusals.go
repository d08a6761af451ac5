package node

import (
	"errors"
	"net"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/report/activity"
)

// overRESP is the entrance of Redis clients in a finding. The others are named by their flags.
const overRESP = "over RESP"

// noteRefusal remembers a refused caller for the node's health. Such callers may let their visitors
// pass, so nobody else may notice.
func (n *Node) noteRefusal(entrance, addr string, reason access.Reason) {
	n.refusals.Add(activity.Caller{User: reason.User, Host: hostOf(addr), Entrance: entrance, Why: reason.Why}, n.now())
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// misfit says why the configuration of a caller does not fit the node's, and what the operator should do.
type misfit struct{ why, cure string }

// door notes those refusals of one entrance that count only if they last.
type door struct {
	node     *Node
	entrance string
}

func (n *Node) door(entrance string) door { return door{n, entrance} }

func (d door) caller(addr string, m misfit) activity.Caller {
	return activity.Caller{Host: hostOf(addr), Entrance: d.entrance, Why: m.why, Cure: m.cure}
}

func (d door) refuse(addr string, m misfit) {
	d.node.refusals.AddDoubtful(d.caller(addr, m), d.node.now())
}

func (d door) probed(addr string) { d.node.refusals.AddProbe(hostOf(addr), d.entrance) }

// untrustedPeer is the bus's error for a failed TLS handshake with another rlserver.
type untrustedPeer interface {
	error
	HasGatewaySecret() bool
}

// watchBus makes events note the members and gateways that cannot connect, and so are in no report.
func (n *Node) watchBus(events bus.Events) bus.Events {
	d, refused := n.door("on --bus-addr"), events.Refused
	events.Refused = func(addr string, why bus.Reason, err error) {
		refused(addr, why, err)
		peer, known := errors.AsType[untrustedPeer](err)
		switch {
		case errors.Is(err, bus.ErrNoGateways):
			d.refuse(addr, misfit{
				"it is a gateway with a secret, but this node has none for gateways",
				"Restart the node with --gateway-secret-file, or the gateway with --bus-cert if the nodes have one.",
			})
		case !known || why != bus.ReasonTLS:
		case peer.HasGatewaySecret():
			d.refuse(addr, misfit{"it is a gateway with another secret", "Restart the gateway with this node's --gateway-secret-file."})
		default:
			d.refuse(addr, misfit{
				"it is a member with another secret, or a member or gateway whose certificates do not fit this node's",
				"Give both the same --cluster-secret-file, or a valid --bus-cert from the same --bus-ca.",
			})
		}
	}
	return events
}

// noteMistake implements access.MistakeObserver. It remembers the mistake for the node's health.
func (n *Node) noteMistake(route string, cause error) { n.mistakes.Add(route, cause.Error(), n.now()) }

func (n *Node) refusalsOf(port *proxyPort) access.Observer {
	entrance := "on --" + port.flag()
	return func(addr string, reason access.Reason) { n.noteRefusal(entrance, addr, reason) }
}

// failedLogin returns why users has refused a login with that name.
func failedLogin(users *acl.Users, name string) access.Reason {
	if users.Named(name) == nil {
		return access.Reason{Why: access.UnknownUser}
	}
	return access.Reason{User: name, Why: access.WrongPassword}
}
