package bus

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Every error of a Client's call matches exactly one of ErrNotDone and ErrOutcomeUnknown.
var (
	// ErrNotDone means that the peer certainly did not execute the call, so a retry is safe.
	ErrNotDone = errors.New("bus: not executed")
	// ErrOutcomeUnknown means that the peer may have executed the call, or may still execute it.
	ErrOutcomeUnknown = errors.New("bus: outcome unknown")
)

// ErrTooLong means that a payload exceeds CallLimits.MaxFrame. It is wrapped in ErrNotDone.
var ErrTooLong = errors.New("bus: the payload is too long")

var (
	errTimeout      = fmt.Errorf("bus: no answer in time: %w", context.DeadlineExceeded)
	errSilent       = errors.New("bus: the peer has stopped answering")
	errNotConnected = errors.New("bus: not connected yet")
	errTooManyCalls = errors.New("bus: too many calls in flight")
	errWithdrawn    = errors.New("bus: the peer withdrew its reply")
	errReplyKind    = errors.New("bus: unknown reply kind")
)

func notExecuted(cause error) error    { return fmt.Errorf("%w: %w", ErrNotDone, cause) }
func outcomeUnknown(cause error) error { return fmt.Errorf("%w: %w", ErrOutcomeUnknown, cause) }

// CallRefusedError is the error of a call that the peer answered with Reply.Refuse. It matches
// ErrNotDone.
type CallRefusedError struct {
	Detail string // the peer's reason, for log messages
}

// Error returns a message that quotes the peer's reason.
func (e *CallRefusedError) Error() string {
	return fmt.Sprintf("bus: not executed: the peer refused the call: %q", e.Detail)
}

// Is reports whether target is ErrNotDone.
func (e *CallRefusedError) Is(target error) bool { return target == ErrNotDone }

// CallRefused reports whether err has a *CallRefusedError.
func CallRefused(err error) bool {
	_, refused := errors.AsType[*CallRefusedError](err)
	return refused
}

// CallLimits limits the memory and time that calls use, on the client and on the server.
type CallLimits struct {
	MaxFrame     int           // maximum payload size in bytes
	MaxQueue     int           // maximum bytes queued for writing per connection
	MaxCalls     int           // maximum calls in flight per connection
	MaxHold      time.Duration // longest new timeout that a server can give a call by Reply.Hold
	WriteTimeout time.Duration // a blocked write fails after one to two times this duration
}

// DefaultCallLimits returns limits that suit forwarded requests and control messages.
func DefaultCallLimits() CallLimits {
	return CallLimits{
		MaxFrame:     1 << 20,
		MaxQueue:     4 << 20,
		MaxCalls:     16 << 10,
		MaxHold:      2 * time.Second,
		WriteTimeout: 2 * time.Second,
	}
}

// validate returns an error that lists every out-of-range limit.
func (l *CallLimits) validate() error {
	return errors.Join(
		within("max frame", l.MaxFrame, 0, 1<<29),
		within("max queue", l.MaxQueue, l.MaxFrame+lengthBytes+headBytes, 1<<30),
		within("max calls", l.MaxCalls, 1, 1<<24),
		require(l.MaxHold >= 0, "max hold must not be negative, got %s", l.MaxHold),
		positive("write timeout", l.WriteTimeout),
	)
}

func errTooLong(n, limit int) error {
	return fmt.Errorf("%w: %d bytes, the maximum is %d", ErrTooLong, n, limit)
}
