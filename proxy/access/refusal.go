package access

import (
	"errors"
	"fmt"
	"strings"
)

// Reason tells the operator who was refused and why. It holds no text that a caller has chosen.
type Reason struct {
	User string // "" unless the user exists
	Why  string // one of the constants, or the result of MayNotRun
}

// Why a caller was refused.
const (
	NoPassword    = "no password"
	UnknownUser   = "unknown user"
	WrongPassword = "wrong password, or the user is off" //nolint:gosec // not a password
	NoDecide      = "it lacks @decide"
	NoPattern     = "none of its key patterns matches"
)

// MayNotRun is why a user that lacks command was refused.
func MayNotRun(command string) string { return "it may not run " + strings.ToUpper(command) }

// refusal is an ErrUnauthenticated or ErrForbidden with its Reason.
type refusal struct {
	error
	reason Reason
}

// Unwrap lets errors.Is find the kind.
func (r *refusal) Unwrap() error { return r.error }

// Errorf returns an error for the caller, as fmt.Errorf does, from which Report gets the reason.
func (r Reason) Errorf(format string, a ...any) error { return &refusal{fmt.Errorf(format, a...), r} }

// Observer is told of a refused caller at addr.
type Observer func(addr string, reason Reason)

// Report calls o, which may be nil, if err comes from Reason.Errorf.
func (o Observer) Report(addr string, err error) {
	if r, ok := errors.AsType[*refusal](err); ok && o != nil {
		o(addr, r.reason)
	}
}
