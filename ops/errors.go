package ops

import (
	"errors"
	"fmt"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
)

// Kind says why a function failed. Each entrance has its own code for it.
type Kind int

// The kinds of errors. Only after OutcomeUnknown may something have changed, unless the text says so.
const (
	Invalid Kind = iota + 1
	Forbidden
	NotFound
	Conflict
	WrongVersion
	Unsupported
	Unavailable
	OutcomeUnknown
)

// Error is an error with its Kind.
type Error struct {
	Kind Kind
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// These errors do not quote the name, which may be a misplaced API key.
var (
	ErrUnseen   = errorf(Forbidden, "the key patterns of this user do not allow this client's name")
	ErrNoRecord = errorf(NotFound, "this client has no record")
	ErrNoHolder = errorf(NotFound, "no record has this API key") // or the caller may not see it

	errUnseenBucket = errorf(Forbidden, "the key patterns of your user must be ~* for a range, a list, "+
		"or a bucket without one of your clients")
)

func errorf(kind Kind, format string, args ...any) error {
	return &Error{kind, fmt.Errorf(format, args...)}
}

// KindOf returns the kind of any error of this package's functions, or 0 for nil.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	switch _, wrongVersion := errors.AsType[*policy.VersionError](err); {
	case err == nil:
		return 0
	case wrongVersion:
		return WrongVersion
	case errors.Is(err, policy.ErrNotWritten), errors.Is(err, decide.ErrNotExecuted):
		return Unavailable
	case errors.Is(err, policy.ErrOutcomeUnknown), errors.Is(err, decide.ErrOutcomeUnknown):
		return OutcomeUnknown
	}
	return Invalid
}

// MissingIsFine wraps done for an entrance at which deleting what does not exist is no error.
func MissingIsFine[T any](done func(T, error)) func(T, error) {
	return func(result T, err error) {
		if KindOf(err) == NotFound {
			err = nil
		}
		done(result, err)
	}
}
