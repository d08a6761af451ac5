package node

import (
	"github.com/rlserver/rlserver/cluster/discovery"
	"github.com/rlserver/rlserver/commands"
)

// openDirectory creates n.directory, which tells clients of Sentinel where to connect.
func (n *Node) openDirectory() {
	listeners := discovery.Addrs{Plain: addrOf(n.listeners.plain), TLS: n.TLSAddr()}
	n.directory = discovery.New(discovery.Config{
		Self:    n.cluster.ID(),
		Addrs:   listeners.Announced(n.cfg.Cluster.AnnounceAddr),
		Ready:   func() bool { return n.stats.Ready() == nil },
		Decides: func() bool { return n.starting() == nil },
		Changed: n.sendClientsElsewhere,
	})
}

// observeMembers implements cluster.Config.Observe. The cluster starts before the rest of the node.
func (n *Node) observeMembers(members []discovery.Member) (own discovery.Contact) {
	if !isClosed(n.assembled) || n.sockets == nil { // without sockets, the start has failed
		return own
	}
	return n.directory.Observe(members)
}

func (n *Node) sendClientsElsewhere(change discovery.Change) {
	n.sockets.Publish(commands.Announcement(change))
	if change.Dismiss {
		n.log.Info("closing the Redis connections, so that clients of Sentinel move to another node")
		n.sockets.Dismiss()
	}
}

// stopServing makes /readyz fail, and sends the clients of Sentinel to other nodes.
func (n *Node) stopServing() {
	n.stats.serving.Store(false)
	n.directory.Leave()
}
