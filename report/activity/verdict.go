package activity

import "github.com/rlserver/rlserver/report/display"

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
