package adminapi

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
