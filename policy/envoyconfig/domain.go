package envoyconfig

import (
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// maxDepth is the largest number of levels in a domain. A descriptor with more entries matches no rule.
const maxDepth = 32

// NamePrefix and a domain's name form the key that a user's patterns must match, and the name under which
// RL.TOP lists the domain's buckets.
const NamePrefix = "envoy:"

// Unit is the time in which a rule allows its requests.
type Unit uint8

// The values of Unit. The zero value is the unit of an unlimited rule.
const (
	Second Unit = iota + 1
	Minute
	Hour
	Day
	Week
	Month // 30 days
	Year  // 365 days
)

// String returns the unit's name in files, such as "second".
func (u Unit) String() string {
	return [...]string{"", "second", "minute", "hour", "day", "week", "month", "year"}[u]
}

// Length returns the unit's length in nanoseconds.
func (u Unit) Length() int64 {
	const day = 24 * time.Hour
	return int64([...]time.Duration{0, time.Second, time.Minute, time.Hour, day, 7 * day, 30 * day, 365 * day}[u])
}

// Domain is the compiled configuration for the calls that name one domain.
type Domain struct {
	Name    string
	Text    string // the domain's YAML documents with their comments, in UTF-8; Raft stores this
	Version uint64 // Raft log index of the last change

	ChargeAllowed bool // a denied call charges nothing
	Shadow        bool // the overall code of every call is OK
	Headers       bool // replies carry RateLimit-* headers
	OnError       policy.OnError
	Policies      bool // each call is decided by the policies first

	// NamesPolicies says that Text has the word policies, with any value. That decides its feature level.
	NamesPolicies bool
	// NamesKeys says that Text has the word descriptor_keys, with any value. That decides its feature level.
	NamesKeys bool
	// CountsSecrets says that a node has a key for which IsSecret is true.
	CountsSecrets bool

	aliases aliases // from descriptor_keys
	root    level
	nodes   int // number of nodes in root and below it
}

// WithVersion returns a copy of d with another version.
func (d *Domain) WithVersion(version uint64) *Domain {
	other := *d
	other.Version = version
	return &other
}

// Rule is the rate_limit of a node.
type Rule struct {
	Name     string   // may be empty, and need not be unique
	Label    string   // for metrics: Name, or otherwise the node's path, such as plan=free,user
	Replaces []string // names of the rules that do not apply to a call that matches this rule

	Unlimited bool // nothing is counted, and the fields from Requests on are zero
	Shadow    bool // the node has shadow_mode
	Quota     bool // the node has quota_mode

	Requests   uint32
	Unit       Unit
	Multiplier uint32     // the window in units; 0 if the file does not give it
	Spec       limit.Spec // if Requests is 0, a fixed window whose Limit and Burst are 0
}

// AnswerCount is one series of the metric rlserver_envoy_answers_total.
type AnswerCount struct {
	Domain, Rule, Answer string
	N                    uint64
}
