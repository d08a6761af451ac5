package bus

import (
	"cmp"
	"strconv"
)

// Lane is the purpose of a connection. The dialer names it in the greeting, and it never changes.
type Lane byte

// Lane numbers are part of the wire format.
const (
	LaneRaft      Lane = 1 // Raft messages
	LaneControl   Lane = 2 // join requests, and writes sent to the Raft leader
	LaneLease     Lane = 3 // lease messages; slow traffic must not use this lane
	LaneDecide    Lane = 4 // client requests forwarded to a slot's owner
	LaneStream    Lane = 5 // bucket data for replication and handovers
	LaneSubscribe Lane = 6 // updates of policies and slot owners for gateways

	laneRenew Lane = 128 // the Bus's own, for every role; see Bus.renew
)

var laneNames = [256]string{
	LaneRaft:      "raft",
	LaneControl:   "control",
	LaneLease:     "lease",
	LaneDecide:    "decide",
	LaneStream:    "stream",
	LaneSubscribe: "subscribe",
	laneRenew:     "renew",
}

// String returns the lane's name for logs and metrics.
func (l Lane) String() string { return cmp.Or(laneNames[l], "lane "+strconv.Itoa(int(l))) }

func (l Lane) known() bool { return l >= LaneRaft && l <= LaneSubscribe }

// Role determines which lanes a node may open. It follows from the node's key or certificate, never
// from the greeting.
type Role byte

// Roles that a key or certificate can prove.
const (
	RoleMember  Role = 1 // a cluster node; may open every lane
	RoleGateway Role = 2 // a gateway; may open only LaneDecide and LaneSubscribe
)

// String returns the role's name for logs and metrics.
func (r Role) String() string {
	switch r {
	case RoleMember:
		return "member"
	case RoleGateway:
		return "gateway"
	}
	return "role " + strconv.Itoa(int(r))
}

// May reports whether a node with this role may open the lane.
func (r Role) May(l Lane) bool {
	switch r {
	case RoleMember:
		return l.known()
	case RoleGateway:
		return l == LaneDecide || l == LaneSubscribe
	}
	return false
}
