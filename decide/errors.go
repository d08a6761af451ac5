package decide

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/state"
)

// The kinds of errors, for errors.Is. Each transport maps them to its own codes.
var (
	// ErrInvalid means that the request is malformed or exceeds a bound.
	ErrInvalid = errors.New("invalid request")
	// ErrStarting means that the node cannot decide yet. A retry is safe.
	ErrStarting = errors.New("rlserver is starting")
	// ErrNotExecuted means that the request certainly had no effect. A retry is safe.
	ErrNotExecuted = errors.New("the key's owner is unavailable")
	// ErrOutcomeUnknown means that the request may have been charged.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrFlushFirst means that a Pipeline's Caller must send its earlier replies and then repeat
	// the call. The request has to wait while its slot moves to another node. During that wait,
	// this node could lose the slots of the earlier results, and would have to discard them.
	ErrFlushFirst = errors.New("earlier replies must be sent first")
)

// ErrSlotLost means that this node lost a slot between a decision and its reply.
var ErrSlotLost = Errorf(ErrOutcomeUnknown, "outcome unknown: this node lost the key's slot while it decided; the request may have been charged")

// ErrTooManyAttrs is the ErrInvalid for more than MaxAttrs attributes.
var ErrTooManyAttrs = fieldErrorf(ErrInvalid, "ATTR", "may be given at most %d times", MaxAttrs)

// RuleError says that a policy cannot decide a request. Its kind is ErrInvalid.
type RuleError struct {
	Policy string
	Err    error // a *limit.ArgError
}

// Error implements error.
func (e *RuleError) Error() string {
	return fmt.Sprintf("%v (policy %s)", e.Err, Quote([]byte(e.Policy)))
}

// Unwrap lets errors.Is find the kind and the cause.
func (e *RuleError) Unwrap() []error { return []error{ErrInvalid, e.Err} }

var (
	errNoReply = Errorf(ErrOutcomeUnknown, "outcome unknown: the key's owner did not answer; the request may have been charged")

	// CountError counts these two errors, because they come from bounds that the operator can
	// change.
	errKeyTooLong  = Errorf(ErrInvalid, "key too long")
	errLogTooLarge = Errorf(ErrInvalid, "sliding log too large")
)

// kindError attaches a kind, such as ErrInvalid, to an error so that errors.Is matches both. Its
// message does not include the kind's text.
type kindError struct{ kind, err error }

// Error implements error.
func (e *kindError) Error() string { return e.err.Error() }

// Unwrap lets errors.Is find the kind and the cause.
func (e *kindError) Unwrap() []error { return []error{e.kind, e.err} }

// Errorf returns an error of the given kind, whose text does not name that kind.
func Errorf(kind error, format string, a ...any) error {
	return &kindError{kind, fmt.Errorf(format, a...)}
}

// fieldErrorf returns an error of the given kind about the field with that RESP word. Like the
// errors of package limit, it has the word in a *limit.ArgError.
func fieldErrorf(kind error, word, format string, a ...any) error {
	return &kindError{kind, &limit.ArgError{Arg: word, Msg: fmt.Sprintf(format, a...)}}
}

// notServed returns the error for a slot that this node neither serves nor forwards.
func notServed(slot uint16) error {
	return Errorf(ErrNotExecuted, "slot %d is not served by this node at the moment; nothing was charged", slot)
}

// forwardError returns the client's error for a forwarded request that failed with cause.
func forwardError(cause error) error {
	if errors.Is(cause, ErrNotExecuted) {
		return fmt.Errorf("%w; nothing was charged", cause)
	}
	return errNoReply
}

// operationError returns the client's error for an operation that has failed with cause, on this node or another.
func operationError(cause error, local bool) error {
	refusal, _ := errors.AsType[*owner.Refusal](cause)
	switch owner.CodeOf(cause) {
	case owner.NoRoom:
		return state.ErrNoRoom
	case owner.Invalid:
		return &kindError{ErrInvalid, refusal}
	case owner.TryAgain:
		return &kindError{ErrNotExecuted, refusal}
	default:
		if local || cause == nil {
			return cause
		}
		return forwardError(cause)
	}
}

// classify adds ErrNotExecuted to the error of a request that writes nothing, because
// a retry of such a request is always safe.
func classify(err error, writes bool) error {
	if err == nil || writes || errors.Is(err, ErrNotExecuted) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotExecuted, err)
}

// Quote formats a client's bytes for an error message: in ASCII, and cut to 64 bytes.
func Quote(value []byte) string {
	const maxShown = 64
	if len(value) > maxShown {
		return strconv.QuoteToASCII(string(value[:maxShown])) + "..."
	}
	return strconv.QuoteToASCII(string(value))
}
