package activity

import (
	"sync"
	"time"
)

// A node's history has one count for each Step of the last historySteps. Steps begin at multiples of
// Step in Unix time.
const (
	Step         = 10 * time.Second
	historySteps = 90

	recentSteps = 6               // complete steps in Health.Recent, which also has the current one
	settleTime  = 2 * time.Second // until the reports of gateways cover the end of a step
)

// Health is what one member or gateway reports about itself.
type Health struct {
	Node, Version  string
	StartedAt, Now int64 // Unix nanoseconds by the node's clock
	Gateway        bool

	NotReady, Stuck   string // why /readyz and /healthz fail, or ""
	Disk              string // why the node cannot write to its disk, or ""
	NoLeader, NoLease bool

	Keys, Memory, MemoryLimit, Connections int64

	Recent          Counters // of about the last minute
	Allowed, Denied []uint32 // decisions in each step, oldest first; the last step includes Now

	Refusals []Refusal // the most important first
	Mistakes []Mistake // those that last
	Tokens   Tokens

	Settings    map[string]string // the values of the flags that should agree with those of other nodes
	Openness    Openness
	Secrets     []Secret
	Separate    []string // where the node meets other clusters
	GivenUpPast uint64   // the part of Risks.GivenUp that has been a finding for long enough

	Policies     []PolicyUse // the busiest first
	AllPolicies  bool        // a policy that Policies lacks has not applied on this node
	Restart      uint64      // the Raft log index of a restart; Policies lacks the earlier uses of older policies
	Certificates []Certificate
	Verdicts     []Verdict // on any node
}

// Tokens is the state of a node's check of visitors' tokens. It is zero without --jwks.
type Tokens struct {
	HasKeys    bool
	FetchError string // "" if the latest fetch of the keys has succeeded
	Rejection  string // why the latest token was rejected
}

// Certificate is a TLS certificate that a node presents.
type Certificate struct {
	Flag string // that names its file
	End  int64  // Unix seconds
}

// Counters holds the events that a node's health depends on.
type Counters struct {
	Allowed, Denied, Fallbacks uint64
	NoRoom, Evicted, Damaged   uint64
	Panics, Refused, NoAccepts uint64
	EvictedCustomers           uint64
	Abandoned                  uint64 // by their callers
	TimedOut                   uint64 // the part of Abandoned that is due to timeouts

	AcceptedTokens, RejectedTokens uint64
}

func (c Counters) since(old Counters) Counters {
	return Counters{
		Allowed: c.Allowed - old.Allowed, Denied: c.Denied - old.Denied, Fallbacks: c.Fallbacks - old.Fallbacks,
		NoRoom: c.NoRoom - old.NoRoom, Evicted: c.Evicted - old.Evicted, Damaged: c.Damaged - old.Damaged,
		Panics: c.Panics - old.Panics, Refused: c.Refused - old.Refused,
		NoAccepts: c.NoAccepts - old.NoAccepts, EvictedCustomers: c.EvictedCustomers - old.EvictedCustomers,
		Abandoned: c.Abandoned - old.Abandoned, TimedOut: c.TimedOut - old.TimedOut,
		AcceptedTokens: c.AcceptedTokens - old.AcceptedTokens, RejectedTokens: c.RejectedTokens - old.RejectedTokens,
	}
}

// Recorder keeps the history of one node. The zero value is ready, and safe for concurrent use.
type Recorder struct {
	mu     sync.Mutex
	step   int64      // number of the current step
	starts []Counters // the counters when each step began, oldest first
	uses   map[string]PolicyUse
}

// Record returns the node's health with its history. Call it every second. read must set Now, and
// put the counters since the node's start into Recent and Policies.
func (r *Recorder) Record(read func() Health) Health {
	r.mu.Lock()
	defer r.mu.Unlock() // held during read, so that no counter goes backwards
	h := read()
	r.uses = datePolicies(h.Policies, r.uses, h.Now)
	totals, step := h.Recent, h.Now/int64(Step)
	if r.starts == nil || step < r.step-recentSteps { // a starting node may correct its date
		r.step, r.starts = step, []Counters{{}}
	}
	const kept = historySteps + 2 // with the current step, and one that has not settled
	for range min(step-r.step, kept) {
		r.starts = append(r.starts, totals)
	}
	r.step = max(r.step, step)
	r.starts = r.starts[max(len(r.starts)-kept, 0):]

	h.Recent = totals.since(r.starts[max(len(r.starts)-1-recentSteps, 0)])
	bounds := append(r.starts, totals) //nolint:gocritic // the spare element is not kept
	for i := range r.starts {
		during := bounds[i+1].since(bounds[i])
		h.Allowed = append(h.Allowed, uint32(during.Allowed))
		h.Denied = append(h.Denied, uint32(during.Denied))
	}
	return h
}

// History adds up the nodes' decisions in the historySteps complete steps before now. first is when the
// oldest begins. A node whose clock is wrong by several steps is shifted into place.
func (r Report) History(now int64) (first time.Time, steps [historySteps]Counters) {
	begin := (now-int64(settleTime))/int64(Step) - historySteps
	for i := range r.Health {
		h := &r.Health[i]
		last := h.Now/int64(Step) + (now-h.Now)/int64(Step) - begin
		for j := range min(len(h.Allowed), len(h.Denied)) {
			if at := last - int64(len(h.Allowed)-1-j); at >= 0 && at < historySteps {
				steps[at].Allowed += uint64(h.Allowed[j])
				steps[at].Denied += uint64(h.Denied[j])
			}
		}
	}
	return time.Unix(0, begin*int64(Step)).UTC(), steps
}

// Openness is what a node lets a caller do without a password. A greater value allows more.
type Openness uint8

// The values are sent to other nodes, and must not change.
const (
	OpenForNothing Openness = iota + 1
	OpenForUse
	OpenForChanges
)

// Secret says how far a node is in changing a secret of the bus, or the password of a user. Nothing in it
// is derived from a password.
type Secret struct {
	Name       string // "cluster" or "gateway" if there are Fingerprints, and otherwise the user's
	Several    bool   // the node accepts more than one value
	AwaitsSwap bool   // the first value is known to be the old one; a restart forgets that

	Fingerprints []string      // of the values of a secret of the bus, in the order of the file
	Callers      []SpareCaller // who sends another password than the first, the latest first
	MoreCallers  bool          // Callers is incomplete
}

// SpareCaller is a caller that has logged in with another password than its user's first.
type SpareCaller struct {
	Host, Entrance string // as in Caller
	Last           int64  // Unix nanoseconds by the node's clock; Health.Now for an open Redis connection
}

// size is an upper bound for the encoded size in bytes.
func (s Secret) size() int {
	const overhead = 20
	size := len(s.Name) + overhead + sizeOfNames(s.Fingerprints)
	for _, c := range s.Callers {
		size += len(c.Host) + len(c.Entrance) + overhead
	}
	return size
}
