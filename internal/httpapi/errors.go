package httpapi

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/rlserver/rlserver/internal/access"
	"github.com/rlserver/rlserver/internal/decide"
	"github.com/rlserver/rlserver/internal/httprate"
	"github.com/rlserver/rlserver/limit"
)

// statusError is an error with the HTTP status that reports it.
type statusError struct {
	status int
	detail string
}

// Error implements error.
func (e *statusError) Error() string { return e.detail }

func errorf(status int, format string, a ...any) error {
	return &statusError{status, fmt.Sprintf(format, a...)}
}

func invalidf(format string, a ...any) error { return errorf(http.StatusBadRequest, format, a...) }

// quote formats a client's text for an error message.
func quote(text string) string { return decide.Quote([]byte(text)) }

func statusOf(err error) int {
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

// writeError sends err as a problem, and returns its status.
func writeError(w http.ResponseWriter, err error) int {
	status := statusOf(err)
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

// respWords finds the RESP options in an error of the engine. It also finds quoted values, so that
// an option's name inside a client's text is left alone.
var respWords = makeRespWords()

func makeRespWords() *regexp.Regexp {
	return regexp.MustCompile(`"(\\.|[^"\\])*"|\b(an ATTR|ATTR may be given at most \d+ times|ATTR|ALGO|ATMOST|COST|END|ENDPOINT|ID|PEEK|TIER)\b`)
}

// withFieldNames returns an error of the engine with the names of JSON fields in place of RESP options.
func withFieldNames(err error) error {
	return &renamedError{err, respWords.ReplaceAllStringFunc(err.Error(), fieldName)}
}

func fieldName(word string) string {
	switch {
	case word[0] == '"':
		return word
	case word == "an ATTR":
		return "an entry of attrs"
	case word == "ATTR":
		return "attrs"
	case word == "ATMOST":
		return "at_most"
	}
	var most int
	if _, err := fmt.Sscanf(word, "ATTR may be given at most %d", &most); err == nil {
		return fmt.Sprintf("attrs may have at most %d entries", most)
	}
	return strings.ToLower(word)
}

// renamedError is an error with another text.
type renamedError struct {
	cause error
	text  string
}

// Error implements error.
func (e *renamedError) Error() string { return e.text }

// Unwrap lets errors.Is find the kind of the cause.
func (e *renamedError) Unwrap() error { return e.cause }
