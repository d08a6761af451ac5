// Package access defines how the HTTP and gRPC listeners check a caller's rights. Package node
// implements the check with the same users as RESP.
// This package is not part of the API, and may change in any release.
package access

import (
	"errors"
	"fmt"
	"strings"
)

// The kinds of errors, for errors.Is.
var (
	// ErrUnauthenticated means that the password is missing or wrong.
	ErrUnauthenticated = errors.New("authentication required")
	// ErrForbidden means that the user lacks a command, or a pattern for the key.
	ErrForbidden = errors.New("permission denied")
)

// The commands whose work the listeners do, as ACL rules name them.
const (
	Allow  = "rl.allow"
	Check  = "rl.check"
	Refund = "rl.refund"
	Usage  = "rl.usage"
)

// User is an authenticated caller that may run at least one of the commands.
type User interface {
	Name() string
	// Runs reports whether the user may run one of this package's commands.
	Runs(command string) bool
	// Reaches reports whether one of the user's key patterns matches key.
	Reaches(key []byte) bool
}

// Func returns the user that an Authorization header names. If the server requires no password, it
// ignores the header. remoteAddr returns the connection's remote address, for the log and for
// --max-clients-per-addr; most calls do not need it. The error wraps ErrUnauthenticated or
// ErrForbidden, and never contains the password.
type Func func(authorization string, remoteAddr func() string) (User, error)

// CheckCommand returns an ErrForbidden unless user may run command. field names the part of the
// request that needs it.
func CheckCommand(user User, field, command string) error {
	if user.Runs(command) {
		return nil
	}
	reason := Reason{User: user.Name(), Why: MayNotRun(command)}
	return reason.Errorf("%w: %s: the user %q may not run %s", ErrForbidden, field, reason.User, strings.ToUpper(command))
}

// CheckKey returns an ErrForbidden unless user may use key. field names the request's field that
// the key comes from.
func CheckKey(user User, field string, key []byte) error {
	if user.Reaches(key) {
		return nil
	}
	reason := Reason{User: user.Name(), Why: NoPattern}
	return reason.Errorf("%w: %s: none of the user's key patterns matches %.64q", ErrForbidden, field, key)
}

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

// MistakeObserver is told of a request that a route could not decide, because the caller's configuration does
// not fit the server's. It is never told of an error that a visitor can cause alone.
type MistakeObserver func(route string, cause error)

// Report calls o, unless o is nil.
func (o MistakeObserver) Report(route string, cause error) {
	if o != nil {
		o(route, cause)
	}
}
