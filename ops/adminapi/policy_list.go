package adminapi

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
