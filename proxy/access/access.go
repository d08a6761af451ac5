// Package access defines how the HTTP and gRPC listeners check a caller's rights. Package node
// implements the check with the same users as RESP.
package access

import (
	"errors"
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
