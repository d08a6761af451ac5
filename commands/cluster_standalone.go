package commands

import (
	"errors"

	"github.com/rlserver/rlserver/internal/owner"
	"github.com/rlserver/rlserver/internal/report/activity"
)

// standalone implements Cluster for a server without a cluster. The server owns every slot, and
// refuses all cluster changes.
type standalone struct{ server Server }

var errStandalone = errors.New("this server is not a member of a cluster")

// standaloneVersion is what a server without a cluster reports as its slot version and its epoch. In
// a cluster, these are the Raft log indexes of a slot's last change of owner and of the node's
// registration.
const standaloneVersion = 1

// Nodes returns this server as the only member.
func (a standalone) Nodes() []NodeInfo {
	info := a.server.Describe()
	return []NodeInfo{{
		Name: info.Node, ID: info.RunID, Addr: info.Addr, Role: "leader", State: activity.StateAlive,
		Slots: owner.MaxSlot + 1, Epoch: standaloneVersion,
	}}
}

// Change always fails with errStandalone.
func (standalone) Change(_ NodeChange, _ string, done func(error)) { done(errStandalone) }

// Slots returns one range with all slots, owned by this server.
func (a standalone) Slots() []SlotRange {
	return []SlotRange{{First: 0, Last: owner.MaxSlot, Owner: a.server.Describe().Node, Version: standaloneVersion}}
}

// Move always fails with errStandalone.
func (standalone) Move(_, _ uint16, _ string, done func(error)) { done(errStandalone) }

// Rebalance always fails with errStandalone.
func (standalone) Rebalance(_ bool, done func(error)) { done(errStandalone) }

// Status reports a healthy server in standalone mode.
func (a standalone) Status() []Field {
	return []Field{
		{"state", "ok"},
		{"mode", "standalone"},
		{"node", a.server.Describe().Node},
		{"members", "1"},
		{"slots_owned", "16384"},
	}
}
