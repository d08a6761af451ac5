package bus

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
)

// Reason is the cause of a refused connection. The set is fixed, so it can be a metric label.
// Values below 100 are sent to peers and must not change.
type Reason byte

// Reasons for refusing a connection.
const (
	ReasonGreeting Reason = 1 // the greeting is malformed
	ReasonVersion  Reason = 2 // the greeting's version is unknown, or the peer's release is too old
	ReasonCluster  Reason = 3 // the peer belongs to another cluster
	ReasonLane     Reason = 4 // the requested lane does not exist
	ReasonRole     Reason = 5 // the peer's role may not open the lane
	ReasonNode     Reason = 6 // the dialer expected a different node id
	ReasonUnserved Reason = 7 // no Listener currently accepts connections on the lane
	ReasonBusy     Reason = 8 // too many connections from peers with this role

	ReasonStrangers Reason = 100 // too many pending handshakes in total
	ReasonHost      Reason = 101 // too many pending handshakes from one host
	ReasonTLS       Reason = 102 // the TLS handshake or the peer's authentication failed
	ReasonTimeout   Reason = 103 // the TLS handshake or the greeting timed out
	ReasonGone      Reason = 104 // the peer disconnected before it completed its greeting
)

var reasonNames = [256]string{
	ReasonGreeting:  "greeting",
	ReasonVersion:   "version",
	ReasonCluster:   "cluster",
	ReasonLane:      "lane",
	ReasonRole:      "role",
	ReasonNode:      "node",
	ReasonUnserved:  "unserved",
	ReasonBusy:      "busy",
	ReasonStrangers: "strangers",
	ReasonHost:      "host",
	ReasonTLS:       "tls",
	ReasonTimeout:   "timeout",
	ReasonGone:      "gone",
}

// String returns the reason's name for logs and metrics.
func (r Reason) String() string { return cmp.Or(reasonNames[r], "reason "+strconv.Itoa(int(r))) }

// refusedError means that this node or the peer refused a connection for a reason other than TLS.
type refusedError struct {
	Reason Reason
	Detail string // explanation for log messages
	ByPeer bool   // true if the peer refused, false if this node did
}

// Error returns a message with the refusing side and the reason.
func (e *refusedError) Error() string {
	who := "refused"
	if e.ByPeer {
		who = "refused by the peer"
	}
	return fmt.Sprintf("bus: %s (%s): %q", who, e.Reason, e.Detail)
}

// OtherCluster reports whether err means that the two nodes belong to different clusters.
func OtherCluster(err error) bool {
	refused, ok := errors.AsType[*refusedError](err)
	return ok && refused.Reason == ReasonCluster
}
