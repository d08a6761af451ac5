package node

import (
	"net"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/entrance/access"
	"github.com/rlserver/rlserver/internal/report/activity"
)

// overRESP is the entrance of Redis clients in a finding. The others are named by their flags.
const overRESP = "over RESP"

// noteRefusal remembers a refused caller for the node's health. Such callers usually let their visitors
// pass, so nobody else may notice.
func (n *Node) noteRefusal(entrance, addr string, reason access.Reason) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = addr
	}
	n.refusals.Add(activity.Caller{User: reason.User, Host: host, Entrance: entrance, Why: reason.Why}, n.now())
}

// noteMistake implements access.MistakeObserver. It remembers the mistake for the node's health.
func (n *Node) noteMistake(route string, cause error) { n.mistakes.Add(route, cause.Error(), n.now()) }

func (n *Node) refusalsOf(port *proxyPort) access.Observer {
	entrance := "on --" + port.flag()
	return func(addr string, reason access.Reason) { n.noteRefusal(entrance, addr, reason) }
}

// failedLogin returns why users has refused a login with that name.
func failedLogin(users *commands.Users, name string) access.Reason {
	if users.Named(name) == nil {
		return access.Reason{Why: access.UnknownUser}
	}
	return access.Reason{User: name, Why: access.WrongPassword}
}
