package policy

import (
	"errors"
	"fmt"
	"strconv"
)

// Error describes an invalid option of a policy. All validation errors have this type.
type Error struct {
	Word string // the invalid option or field, such as LIMIT or name
	Msg  string // the problem and the allowed values

	value string // the invalid item, if the option may be a list
}

func (e *Error) Error() string { return e.Word + " " + e.Msg }

func invalidf(word, format string, args ...any) error {
	return &Error{Word: word, Msg: fmt.Sprintf(format, args...)}
}

// aboutValue records in an *Error which item of a list is invalid, so that a file's error has its line.
func aboutValue(err error, value string) error {
	if e, ok := errors.AsType[*Error](err); ok {
		e.value = value
	}
	return err
}

// quote formats a value for a message: truncated to 64 bytes, quoted and escaped to ASCII.
func quote[T string | []byte](value T) string {
	const maxBytes = 64
	if len(value) > maxBytes {
		return strconv.QuoteToASCII(string(value[:maxBytes])) + "..."
	}
	return strconv.QuoteToASCII(string(value))
}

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
