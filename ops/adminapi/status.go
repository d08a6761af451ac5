package adminapi

import "time"

// Status is the response of GET /v1/status: the whole cluster, as the node that was asked sees it.
type Status struct {
	NeedsAttention bool      `json:"needs_attention"` // a finding is not a note
	Findings       []Finding `json:"findings"`        // the most serious first

	Node    string `json:"node"`           // the node that answered
	Mode    string `json:"mode"`           // of that node: standalone, cluster or gateway
	Cluster string `json:"cluster"`        // the cluster's ID; empty until the node has joined
	Leader  string `json:"leader"`         // empty if there is none
	Home    string `json:"home,omitempty"` // the member that gets all slots; empty if they are spread

	Nodes   []Node  `json:"nodes"` // members, then gateways
	Moves   []Move  `json:"moves"`
	Rates   Rates   `json:"rates"`
	History []Point `json:"history"` // the last 15 minutes, oldest first

	// These are as in RL.CLUSTER.STATUS. SlotsToMove counts Moves and the RL.SLOT.MOVE commands that the node runs.
	SlotsToMove int64  `json:"slots_to_move"`
	Rebalance   string `json:"rebalance,omitempty"`
}

// SpareVoters returns how many more voters can fail before the others are no majority. It is negative if they are none.
func (s *Status) SpareVoters() int {
	voters, alive := 0, 0
	for _, n := range s.Nodes {
		if n.Votes {
			voters++
		}
		if n.Votes && n.Alive {
			alive++
		}
	}
	return alive - (voters/2 + 1)
}

// The topics of findings.
const (
	TopicLeader    = "leader"
	TopicMembers   = "members"
	TopicFallbacks = "fallbacks"
	TopicDisk      = "disk"
	TopicMemory    = "memory"
	TopicServer    = "server" // bugs, connections and everything else
)

// Finding is something that is wrong now, or was within the last minute.
type Finding struct {
	Topic   string `json:"topic"`
	Node    string `json:"node,omitempty"` // empty if it concerns the cluster
	Problem string `json:"problem"`        // whole sentences, which name the node
	Action  string `json:"action"`         // what to do, in whole sentences
	Note    bool   `json:"note,omitempty"` // it needs no attention, because limits hold and no data is at risk
}

// Node is a member or a gateway.
type Node struct {
	Name     string `json:"name"`
	Addr     string `json:"addr,omitempty"` // for Redis clients
	Role     string `json:"role"`           // leader, voter, nonvoter or gateway
	Alive    bool   `json:"alive"`
	Votes    bool   `json:"votes"`
	Draining bool   `json:"draining"`
	Slots    int64  `json:"slots"`
	Serves   bool   `json:"serves"` // it is a member that is alive and holds a lease

	Unfit   string   `json:"unfit,omitempty"`   // what ails this member so that no other should restart
	Figures *Figures `json:"figures,omitempty"` // nil if the node did not report
}

// Figures is what a node reports about itself.
type Figures struct {
	Version       string `json:"version"`
	UptimeSeconds int64  `json:"uptime_seconds"`
	Keys          int64  `json:"keys"`
	MemoryBytes   int64  `json:"memory_bytes"` // of buckets
	MemoryLimit   int64  `json:"memory_limit"` // --max-memory
	Connections   int64  `json:"connections"`
	Disk          string `json:"disk"`      // DiskOK, DiskSlow, DiskFailing or DiskNone
	Fallbacks     uint64 `json:"fallbacks"` // decisions in the last minute
}

// The values of Figures.Disk.
const (
	DiskOK      = "ok"
	DiskSlow    = "slow"
	DiskFailing = "failing" // or full, or it hangs
	DiskNone    = "none"    // the node stores no buckets
)

// Move is a pending handover of slots.
type Move struct {
	From  string `json:"from"`
	To    string `json:"to"`
	Slots int64  `json:"slots"`
}

// Rates holds decisions per second of all nodes that reported, over about the last ten seconds.
type Rates struct {
	Allowed   float64 `json:"allowed"`
	Denied    float64 `json:"denied"`
	Fallbacks float64 `json:"fallbacks"` // one for each bucket, so a decision can count several times
}

// Point holds the decisions per second of the ten seconds that begin at At.
type Point struct {
	At      time.Time `json:"at"`
	Allowed float64   `json:"allowed"`
	Denied  float64   `json:"denied"`
}

// Top is the response of GET /v1/top?by=denied|asked&policy=NAME&count=N. It covers the last one to two minutes.
type Top struct {
	Rows    []TopRow `json:"rows"`    // the highest count first
	Missing []string `json:"missing"` // the nodes that did not report, so that counts are too low
}

// TopRow is a bucket of a policy, a caller of Envoy, or a key of RL.ALLOW.
type TopRow struct {
	Name   string `json:"name"`             // for display: unprintable bytes and backslashes are escaped
	Policy string `json:"policy,omitempty"` // envoy:DOMAIN for a caller of Envoy; empty for a key
	Count  int64  `json:"count"`            // an estimate
	Shadow bool   `json:"shadow,omitempty"` // the policy or rule only counts what it would deny
	Query  string `json:"query"`            // the URL query, without "?", that finds it at /v1/explain and at /
}

// RoleGateway is the Role of a Node that is no member.
const RoleGateway = "gateway"

// PolicyListPath answers GET with a PolicyList. Its parameter count is the most rows.
const PolicyListPath = "/v1/status/policies"

// PolicyList says what each policy does in the whole cluster. Its texts are ready for display.
type PolicyList struct {
	Rows  []PolicyRow `json:"rows"`  // limits and blocks by scope, then prices, then exemptions
	More  int64       `json:"more"`  // policies that are left out, because they are less busy
	Notes []string    `json:"notes"` // sentences on what the counts cover
}

// PolicyRow is one policy, with its requests since the nodes started.
type PolicyRow struct {
	Name  string `json:"name"`
	Scope string `json:"scope,omitempty"` // empty for a price or an exemption
	Rule  string `json:"rule"`            // the limit and its conditions, in words
	Mode  string `json:"mode,omitempty"`  // shadow or off

	Decided uint64 `json:"decided"`
	Denied  uint64 `json:"denied"`            // in shadow mode, what it would have denied
	LastMS  int64  `json:"last_ms,omitempty"` // when it last applied, in Unix milliseconds
	Last    string `json:"last"`              // that in words, such as "3s ago", or one of the constants below

	HiddenBy string   `json:"hidden_by,omitempty"` // a policy that applies in its place
	Reason   string   `json:"reason,omitempty"`    // otherwise, a sentence on why it has not applied
	Warnings []string `json:"warnings,omitempty"`
}

// The values of PolicyRow.Last that are no times.
const (
	LastNever     = "never"
	LastRestart   = "not since the restart" // it may have applied before
	LastUnknown   = "unknown"               // not on the nodes that have reported
	LastUncounted = "not counted"           // a price, or a policy with MODE off
)
