package adminapi

import (
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
)

// The routes that take a Subject as their query.
const (
	ExplainPath = "/v1/explain" // GET; responds with an Explanation
	BlockPath   = "/v1/block"   // POST a BlockRequest; responds with an ActionResult
	UnblockPath = "/v1/unblock" // POST {}; responds with an ActionResult
	ResetPath   = "/v1/reset"   // POST {}; responds with an ActionResult

	ExemptPath   = "/v1/exempt"   // like BlockPath, for an allow list
	UnexemptPath = "/v1/unexempt" // like UnblockPath
)

// KeyHeader is the request header that has a percent-encoded API key in place of Subject.Client, because a URL
// may be logged.
const KeyHeader = "Rlserver-Api-Key"

// Subject says who or what is explained, blocked, unblocked or reset. It is always sent in the URL's
// query, also with POST, because percent-encoding preserves any bytes and JSON does not.
//
// Key, Range and List each stand alone. Client and Policy may be combined.
type Subject struct {
	// Client is a client or an address. Without Policy, it is also looked up as the value of a
	// policy's PER, as a key of RL.ALLOW and as a value in Envoy's descriptors. It never means a range.
	Client string
	// Tier, Endpoint and Attrs describe the request of Client. Attrs is name=value pairs separated by spaces.
	Tier, Endpoint, Attrs string
	// Address is the visitor's whole IPv6 address, if the attribute address is its /64.
	Address string

	// Policy and Bucket name one bucket as RL.TOP lists it. With the policy envoy:DOMAIN, Bucket is a
	// descriptor such as "plan=free user=ada", or a tag.
	Policy, Bucket string

	Key   string // a key of RL.ALLOW
	Range string // an address or a CIDR range
	List  string // the name of a blocklist or an allow list
}

// parameters returns the fields by their names in a query.
func (s *Subject) parameters() map[string]*string {
	return map[string]*string{
		"client": &s.Client, "tier": &s.Tier, "endpoint": &s.Endpoint, "attrs": &s.Attrs, "address": &s.Address,
		"policy": &s.Policy, "bucket": &s.Bucket, "key": &s.Key, "range": &s.Range, "list": &s.List,
	}
}

// SubjectParameters returns the sorted names of the parameters that SubjectOf reads.
func SubjectParameters() []string { return slices.Sorted(maps.Keys(new(Subject).parameters())) }

// SubjectOf reads a subject from a query, and ignores other parameters.
func SubjectOf(query url.Values) Subject {
	var s Subject
	for name, field := range s.parameters() {
		*field = query.Get(name)
	}
	return s
}

// Query returns the parameters that SubjectOf reads.
func (s Subject) Query() url.Values {
	query := url.Values{}
	for name, field := range s.parameters() {
		if *field != "" {
			query.Set(name, *field)
		}
	}
	return query
}

// URL returns path with the subject as its query.
func (s Subject) URL(path string) string {
	return (&url.URL{Path: path, RawQuery: s.Query().Encode()}).String()
}

// Empty reports whether s names nothing. A tier, an endpoint or attributes alone are no subject.
func (s Subject) Empty() bool { return s.Client+s.Policy+s.Bucket+s.Key+s.Range+s.List == "" }

// likeIPv4 also matches what is wrongly written, such as 192.0.2.300, 192.0.2.* or 192.0.2.1-192.0.2.9.
var likeIPv4 = regexp.MustCompile(`^\d{1,3}\.\d{1,3}\.[\d*]{1,3}\.[-\d.*/]+$`)

// MeansRange reports whether a typed word means a range. That includes an address or a range with a mistake,
// which the server should refuse and not take for a client.
func MeansRange(who string) bool {
	first, _, hasSlash := strings.Cut(who, "/")
	if _, isAddress := address.ParseRange(first); isAddress {
		return hasSlash
	}
	return likeIPv4.MatchString(who)
}

// ActionResult is the response to a block, an unblock or a reset.
type ActionResult struct {
	BlockOutcome

	Changed  int64    `json:"changed"`  // the policies that were stored or deleted, or the buckets that were refilled
	Messages []string `json:"messages"` // sentences for the operator: what was done, and what still denies
	// Buckets lists what a reset has refilled.
	Buckets []RefilledBucket `json:"buckets,omitempty"`
	// After is the subject's state after the action. It is nil if that could not be read.
	After *Explanation `json:"after,omitempty"`
}

// MaxBlockList is the most addresses and ranges in a blocklist.
const MaxBlockList = 1_000_000

// MaxListBytes is the size of the largest file or request with a list.
const MaxListBytes = 64 << 20

// The boolean query parameters of BlockPath.
const (
	ShortenParameter   = "shorten"
	AllowWideParameter = "allow_wide"
	DryRunParameter    = "dry_run"
)

// BlockRequest is the body of a POST to BlockPath or ExemptPath, with the options from its query.
type BlockRequest struct {
	For string `json:"for,omitempty"` // a duration of 1s to 365d, such as 1h; empty means until it is unblocked
	// Addresses holds the addresses and ranges of Subject.List. They replace the earlier list of that name.
	// The text of a rangeset.List may stand for all of them.
	Addresses []string `json:"addresses,omitempty"`

	Shorten   bool `json:"-"` // For also applies if the earlier block would end later
	AllowWide bool `json:"-"` // Addresses may have ranges that look cut off, or in an allow list are wide
	DryRun    bool `json:"-"` // only for a list
}

// BlockOutcome says what has become of the subject's earlier block.
type BlockOutcome struct {
	Kept bool        `json:"kept,omitempty"` // it ends later than the request asks, and that end stays
	List *ListChange `json:"list,omitempty"` // nil unless the subject is a list
	// Overlaps has sentences about the addresses of a list that are both blocked and exempt.
	Overlaps []string `json:"overlaps,omitempty"`
}

// ListChange compares a blocklist with the earlier list of its name.
type ListChange struct {
	Replaced bool `json:"replaced"` // there was an earlier list
	Entries  int  `json:"entries"`  // the distinct addresses and ranges of the new list
	Added    int  `json:"added"`
	Removed  int  `json:"removed"`
}

// Explanation is the response of ExplainPath. Its texts are ready for display: bytes that are not
// printable are escaped, as in \x00, and a backslash is doubled.
type Explanation struct {
	Kind    string   `json:"kind"` // client, address, key, bucket, range or list
	Name    string   `json:"name"`
	Outcome Outcome  `json:"outcome"`
	Verdict string   `json:"verdict"`         // what happens to the next request, and what was checked
	Notes   []string `json:"notes,omitempty"` // sentences on how the subject was read

	Rows   []ExplainedRow `json:"rows,omitempty"`
	Record []RecordRow    `json:"record,omitempty"` // the client's record and grants

	Denials []Denials `json:"denials,omitempty"` // of the last day, the latest first

	Block   Offer `json:"block"`
	Unblock Offer `json:"unblock"`
	Reset   Offer `json:"reset"`
}

// Denials counts the requests of a subject that one policy has denied between two times.
type Denials struct {
	Policy   string `json:"policy"`             // or envoy:DOMAIN or RL.ALLOW
	Fallback bool   `json:"fallback,omitempty"` // an owner did not answer
	FirstMS  int64  `json:"first_ms"`           // Unix milliseconds
	LastMS   int64  `json:"last_ms"`
	Count    int64  `json:"count"`
}

// Outcome is a verdict for programs.
type Outcome string

// The values of Outcome.
const (
	OutcomePasses   Outcome = "passes"    // everything that was checked allows the next request
	OutcomeDenied   Outcome = "denied"    // a limit or a penalty denies all or some requests
	OutcomeBlocked  Outcome = "blocked"   // a block denies the requests
	OutcomeUnknown  Outcome = "unknown"   // the owner of a bucket did not answer
	OutcomeNotFound Outcome = "not_found" // nothing that could deny the subject was found
)

// ExplainedRow is a policy, a rule of an Envoy domain or a key of RL.ALLOW that concerns the subject.
type ExplainedRow struct {
	Policy string `json:"policy"`           // the policy, envoy:DOMAIN, or RL.ALLOW
	Bucket string `json:"bucket,omitempty"` // as RL.TOP lists it; empty for a block or an exemption
	Query  string `json:"query,omitempty"`  // the encoded Subject that is only this bucket, range or list
	Rule   string `json:"rule"`             // the limit and its conditions, in words
	// State is allows, denies, penalty, blocks, exempt, "would deny" or "owner did not answer".
	State  string `json:"state"`
	Denies bool   `json:"denies"`

	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	WaitMS    int64  `json:"wait_ms"` // until a request passes; -1 if waiting does not help
	Left      string `json:"left"`    // Remaining and Limit in words, such as "0 of 5"
	Again     string `json:"again"`   // WaitMS in words, such as "now" or "in 12m 0s"

	Used     string `json:"used,omitempty"`     // with OVERAGE, the used and the included units in words; Left is then of the included
	Previous string `json:"previous,omitempty"` // the previous window in words, if it was used

	Shadow bool `json:"shadow,omitempty"` // it counts, but never denies
	Other  bool `json:"other,omitempty"`  // it applies only to some requests, such as those of one endpoint
	Shared bool `json:"shared,omitempty"` // others use the bucket too, so only a reset of Query refills it
	Quota  bool `json:"quota,omitempty"`  // its window is a day or more
	Resets bool `json:"resets,omitempty"` // it is in use, and a reset of the subject refills it

	GrantTo string `json:"grant_to,omitempty"` // the client, if it has used up this quota and a grant can raise it
}

// RecordRow is one fact of a client's record or grants.
type RecordRow struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Offer says whether an action would have an effect on the subject.
type Offer struct {
	Possible bool   `json:"possible"`
	Why      string `json:"why,omitempty"` // why not, and what would work; empty if the rows make that plain
}

// RefilledBucket is a bucket as a reset has found it.
type RefilledBucket struct {
	Policy    string   `json:"policy"` // as in ExplainedRow
	Bucket    string   `json:"bucket"`
	Used      int64    `json:"used"` // it can exceed Limit; -1 if the owner did not say
	Limit     int64    `json:"limit"`
	Penalized bool     `json:"penalized,omitempty"`
	SharedBy  []string `json:"shared_by,omitempty"` // the first policies that charge it, if there are several
}
