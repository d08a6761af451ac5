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
