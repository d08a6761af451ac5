package adminapi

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
