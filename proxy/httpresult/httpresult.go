// Package httpresult turns a result of the decision engine into what rate limit headers report, and an
// error into a status and a problem. So visitors get the same responses through forward-auth and through Envoy.
// This package is not part of the API, and may change in any release.
package httpresult

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/proxy/access"
)

// Decision converts a result that arrived now. from is the time from which d.Reset counts.
func Decision(result *decide.Result, now time.Time) (d httprate.Decision, from time.Time) {
	d = httprate.Decision{
		Allowed: result.Allowed > 0, Policy: "default", Remaining: result.Remaining,
		Wait: time.Duration(result.WaitMS) * time.Millisecond, Reset: time.Duration(result.ResetMS) * time.Millisecond,
	}
	if rule := result.Rule; rule != nil {
		d.Policy, d.Units, d.Window = rule.Name, rule.PerWindow(), time.Duration(rule.Window)
		d.Lease = rule.Algorithm == limit.Concurrency
		d.Fixed = rule.Algorithm == limit.FixedWindow && result.Source != decide.SourceFallback
	}
	if !d.Fixed {
		return d, now
	}
	// A penalty can outlast the window, and ends at any time. ResetMS is rounded up at most twice.
	penalty := time.Duration(result.Rule.Penalty)
	if result.Allowed == 0 && penalty > 0 && result.ResetMS <= penalty.Milliseconds()+2 {
		return d, now
	}
	return d, httprate.FixedWindowTime(now, d.Window)
}

// statusError is an error with the HTTP status that reports it.
type statusError struct {
	status int
	detail string
	cause  error // nil unless detail only renames the fields in it
}

// Error implements error.
func (e *statusError) Error() string { return e.detail }

// Unwrap lets errors.Is find the kind of the cause.
func (e *statusError) Unwrap() error { return e.cause }

// Errorf returns an error for which StatusOf gives status.
func Errorf(status int, format string, a ...any) error {
	return &statusError{status: status, detail: fmt.Sprintf(format, a...)}
}

// StatusOf returns the HTTP status that reports err.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	switch {
	case errors.Is(err, access.ErrUnauthenticated):
		return http.StatusUnauthorized
	case errors.Is(err, access.ErrForbidden):
		return http.StatusForbidden
	case errors.Is(err, decide.ErrInvalid), errors.Is(err, limit.ErrTooManyIDs):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// WriteError sends err as a problem, and returns its status.
func WriteError(w http.ResponseWriter, err error) int {
	status := StatusOf(err)
	switch {
	case status == http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Basic realm="rlserver"`)
	case status == http.StatusServiceUnavailable && !errors.Is(err, decide.ErrOutcomeUnknown):
		// Some libraries retry when they see this header, which is safe only if nothing was charged.
		w.Header().Set("Retry-After", "1")
	}
	httprate.NewProblem(status, err.Error()).Write(w)
	return status
}

// respWords finds what may be a RESP option in an error of the engine. It also finds quoted values,
// so that an option's name inside a client's text is left alone.
var respWords = regexp.MustCompile(`"(\\.|[^"\\])*"|\b(an ATTR|[A-Z]+)\b`)

// WithFieldNames returns an error of the engine with the names of JSON fields in place of RESP options.
func WithFieldNames(err error) error {
	if errors.Is(err, decide.ErrTooManyAttrs) {
		return &statusError{StatusOf(err), fmt.Sprintf("attrs may have at most %d entries", decide.MaxAttrs), err}
	}
	if bad, ok := errors.AsType[*limit.ArgError](err); ok && bad.Arg == "ATTR" {
		return &statusError{StatusOf(err), "attrs " + bad.Msg, err} // Msg begins with an attribute's name, which may be any word
	}
	return &statusError{StatusOf(err), respWords.ReplaceAllStringFunc(err.Error(), fieldName), err}
}

// fieldName returns the name in JSON of an option of a decision. It returns any other word unchanged.
func fieldName(word string) string {
	if word == "an ATTR" {
		return "an entry of attrs"
	}
	for field := range decide.FieldsOf(decide.InAllow | decide.InCheck).All() {
		if field.Word == word {
			return field.Name
		}
	}
	return word
}
