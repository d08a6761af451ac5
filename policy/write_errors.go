package policy

import (
	"errors"
	"fmt"
)

// ErrNotWritten reports that a write to the Raft log certainly had no effect, so a retry is safe.
// It is wrapped with the reason, such as the lack of a majority.
var ErrNotWritten = errors.New("nothing was changed")

// ErrOutcomeUnknown reports that a write to the Raft log may have taken effect, or may still do
// so. It is wrapped with a description of the wait that failed.
var ErrOutcomeUnknown = errors.New("outcome unknown")

// VersionError reports that a conditional write (IFVERSION) expected a different version of the
// policy or record. The write had no effect.
type VersionError struct {
	Want, Have uint64 // expected and actual version; 0 means that it does not exist
	Record     bool   // the write was to a client's record, not to a policy
}

func (e *VersionError) Error() string {
	what := "policy"
	if e.Record {
		what = "record"
	}
	switch {
	case e.Have == 0:
		return fmt.Sprintf("IFVERSION is %d, but there is no such %s; nothing was changed", e.Want, what)
	case e.Want == 0:
		return fmt.Sprintf("IFVERSION is 0, but the %s exists with version %d; nothing was changed", what, e.Have)
	}
	return fmt.Sprintf("IFVERSION is %d, but the %s has version %d; nothing was changed", e.Want, what, e.Have)
}
