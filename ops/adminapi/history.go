package adminapi

import "fmt"

// The routes of the history.
const (
	HistoryPath = "/v1/history"
	UndoPath    = "/v1/undo"
	ForgetPath  = "/v1/history/forget"
)

// History is one page of changes, the latest first.
type History struct {
	Changes []Change `json:"changes"`
	Next    uint64   `json:"next,omitempty"` // the ID with which the next page begins
	Notes   []string `json:"notes,omitempty"`
}

// Change is what a user sees of one change. Its texts are printable, except for names and values in Edits.
type Change struct {
	ID           uint64 `json:"id"`
	TimeMS       int64  `json:"time_ms"`
	User         string `json:"user"`
	Entrance     string `json:"entrance"`
	Action       string `json:"action"`
	Irreversible string `json:"irreversible,omitempty"` // why it cannot be undone
	EditList
}

// EditList is the beginning of a list of edits.
type EditList struct {
	Edits []Edit `json:"edits"`
	More  int    `json:"more"`
}

// Edit is what a change does to one policy, domain, record, grant or bucket.
type Edit struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	In   string `json:"in,omitempty"`
	Text string `json:"text"`

	// Only the request for one change gets these. They are nil for what does not exist.
	Old map[string][]string `json:"old,omitzero"`
	New map[string][]string `json:"new,omitzero"`
}

// Undo is the body of a request to UndoPath.
type Undo struct {
	ID    uint64 `json:"id"`
	Force bool   `json:"force"`
	Plan  string `json:"plan,omitempty"` // of a dry run; if it is set, an undo with another plan is refused
}

// Undone is what an undo has done, or would do.
type Undone struct {
	ID uint64 `json:"id"` // of the new change; 0 in a dry run, or if there are no edits
	Of Change `json:"of"`
	EditList
	Conflicts []string `json:"conflicts,omitempty"` // with these, only a forced undo makes the edits
	Notes     []string `json:"notes,omitempty"`
	Warning   string   `json:"warning,omitempty"` // says which counts are missing
	Plan      string   `json:"plan"`              // a digest of all edits, conflicts and notes
}

// DescribeUndo says that change of is undone by the change by, which is 0 if the undo had no edits.
func DescribeUndo(of, by uint64) string {
	if by == 0 {
		return "Nothing was changed."
	}
	return fmt.Sprintf("Change %d is undone. The undo is change %d.", of, by)
}

// Forget is the body of a request to ForgetPath, and of its response.
type Forget struct {
	ID uint64 `json:"id"`
}
