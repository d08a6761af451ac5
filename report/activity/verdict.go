package activity

import (
	"cmp"
	"time"

	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/report/display"
)

// Verdict is one thing that ails a node. Only package fitness makes verdicts.
type Verdict struct {
	Node  string // its name; empty if all members have the ailment
	Cause Cause
	Do    Actions // none if the operator is only told
	Note  bool    // limits hold and no data is at risk, as far as this ailment goes

	Waiting []string // the nodes that it answers late, which Describe puts before Problem
	Problem string
	Advice  string // in whole sentences
}

// Describe returns the problem, which continues a sentence that begins with the node's name.
func (v *Verdict) Describe() string {
	if len(v.Waiting) == 0 {
		return v.Problem
	}
	return "answers " + display.List(v.Waiting, display.NamesShown) + " late or not at all" + v.Problem
}

// size is an upper bound for the encoded size.
func (v *Verdict) size() int {
	return len(v.Node) + len(v.Cause) + len(v.Problem) + len(v.Advice) + topOverhead + sizeOfNames(v.Waiting)
}

// Cause is the kind of an ailment.
type Cause string

// The causes are sent to other nodes and are labels of a metric, so they must not change.
const (
	DamagedState  Cause = "damaged_state"
	DisputedState Cause = "disputed_state"
	SecondCluster Cause = "second_cluster"
	DateDiffers   Cause = "wrong_date"
	OldPolicies   Cause = "old_policies"
	HangingDisk   Cause = "hanging_disk"
	SlowDisk      Cause = "slow_disk"
	Drained       Cause = "drained"
	ClosedPort    Cause = "closed_port"
	SlowNode      Cause = "slow_node"
	BadLink       Cause = "bad_link"
	LateRequests  Cause = "late_requests"
	ShortOfCPU    Cause = "short_of_cpu"
)

// Actions is a set of things to do about a node.
type Actions uint16

// The values are sent to other nodes, and must not change.
const (
	HandOver      Actions = 1 << iota // the node passes the leadership on
	Unready                           // it fails its readiness checks
	Patient                           // it waits longer for the owners to which it forwards
	RefuseChanges                     // it writes nothing to the Raft log for its callers
	RefuseCallers                     // it decides nothing for its callers, and feeds no gateway
	Leave                             // it gives its slots away, as before a stop
	Quit                              // it gives up its lease for good, so that a takeover follows
	Drain                             // the leader drains it
	Undrain                           // the leader ends that drain
	RefuseLease                       // the voters refuse its lease, so that a takeover follows
)

// Has reports whether the set includes action.
func (a Actions) Has(action Actions) bool { return a&action != 0 }

// WrongDate says how the date of a node differs from other clocks.
type WrongDate struct {
	Node   string
	Peers  time.Duration // how far the other nodes are ahead; 0 if the node agrees with them
	System time.Duration // the same for the clock of its system
	Waits  bool          // it does not join, because a majority contradicts it
	Left   bool          // it had joined, and gives its slots away for that reason
}

// Describe returns the problem, which continues a sentence that begins with the node's name, and its cure. Both are
// empty if nothing is wrong.
func (w WrongDate) Describe() (problem, action string) {
	const others, system = "the other nodes", "its system's clock"
	switch {
	case w.Waits:
		return hasDate(w.Peers, others) + ", so it takes no slots",
			"Correct its system's clock. It then joins by itself, and needs no restart."
	case w.Left:
		return hasDate(w.Peers, others) + ", so it gives up its slots", "Correct its system's clock, and then restart it."
	case cmp.Or(w.Peers, w.System) == 0:
		return "", ""
	case w.System == 0:
		return hasDate(w.Peers, others), "Synchronize the clocks of all machines. Then restart each node whose clock was wrong."
	case w.Peers != 0 && (w.Peers-w.System).Abs() < date.Notable:
		return hasDate(w.Peers, others+" and "+system), "Restart it, because it reads the date only at its start."
	}
	restart := "restart the node"
	if w.System <= -date.Far {
		restart += " once with --trust-clock" // its files would otherwise keep the later date
	}
	return hasDate(w.System, system), "If the system's clock is right, " + restart + ". Otherwise correct that clock, and do not restart before."
}

func hasDate(offset time.Duration, other string) string {
	side := " behind "
	if offset < 0 {
		side = " ahead of "
	}
	return "has a date that is " + display.Duration(offset.Abs().Round(time.Second)) + side + other
}

// Difference says how a member's replicated state compares with that of the others. The zero value is sound.
type Difference struct {
	From     []string // names of the members that had another state at the same index of the Raft log
	Outvoted bool     // they are a majority, and agree with each other
}

// Resources is what a member uses of its machine.
type Resources struct {
	Memory, MaxMemory int64         // for buckets, in bytes
	CPU               time.Duration // since the start
	Cores             int           // that the process may use
	Decisions         uint64        // for its own callers, since the start
	AutoDrain         bool          // --auto-drain
}

// Syncs says how long a node has lately waited for its disk, in the journal and in the Raft log. The zero value is sound.
type Syncs struct {
	Usual   time.Duration `json:"usual,omitempty"`   // what most of the latest syncs have taken, so that one long sync does not count
	Waiting time.Duration `json:"waiting,omitempty"` // how long the oldest unfinished one has run
	Unsaved time.Duration `json:"unsaved,omitempty"` // the age of the oldest count that the journal may lack; 0 if it has all
}
