package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/ops"
)

// problem is an error with the HTTP status to respond with.
type problem struct {
	status int
	err    error
}

func (p *problem) Error() string { return p.err.Error() }
func (p *problem) Unwrap() error { return p.err }

func problemf(status int, format string, args ...any) error {
	return &problem{status, fmt.Errorf(format, args...)}
}

// apiHandler is a handler whose error becomes the response.
type apiHandler func(w http.ResponseWriter, r *http.Request) error

// ServeHTTP implements http.Handler.
func (h apiHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil {
		writeProblem(w, err)
	}
}

// allowOnly is a list of methods, and a handler that responds with 405 and that list.
type allowOnly string

// ServeHTTP implements http.Handler.
func (methods allowOnly) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Allow", string(methods))
	writeText(w, http.StatusMethodNotAllowed, "this path allows only "+string(methods)+" requests")
}

// rejectsMethod reports whether mux passes r to an allowOnly.
func rejectsMethod(mux *http.ServeMux, r *http.Request) bool {
	h, _ := mux.Handler(r)
	_, rejects := h.(allowOnly)
	return rejects
}

// statusOf returns the HTTP status for err. A write that certainly had no effect gets 503. A write
// with an unknown outcome gets 504, and the client should check the result before it retries.
func statusOf(err error) int {
	if p, ok := errors.AsType[*problem](err); ok {
		return p.status
	}
	return map[ops.Kind]int{
		ops.Invalid:        http.StatusBadRequest,
		ops.Forbidden:      http.StatusForbidden,
		ops.NotFound:       http.StatusNotFound,
		ops.Conflict:       http.StatusConflict,
		ops.WrongVersion:   http.StatusPreconditionFailed,
		ops.Unsupported:    http.StatusNotImplemented,
		ops.Unavailable:    http.StatusServiceUnavailable,
		ops.OutcomeUnknown: http.StatusGatewayTimeout,
	}[ops.KindOf(err)]
}

// writeProblem responds with err in the JSON format of RFC 9457.
func writeProblem(w http.ResponseWriter, err error) {
	status := statusOf(err)
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	text, _ := json.Marshal(struct { // encoding strings and an int cannot fail
		Title  string `json:"title"`
		Status int    `json:"status"`
		Detail string `json:"detail"`
	}{http.StatusText(status), status, err.Error()})
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_, _ = yield.Write(w, append(text, '\n')) // fails only if the client has disconnected
}

func writeJSON(w http.ResponseWriter, status int, text []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = yield.Write(w, append(text, '\n')) // fails only if the client has disconnected
}

// respond responds with result as JSON, unless err is set.
func respond(w http.ResponseWriter, result any, err error) error {
	if err != nil {
		return err
	}
	text, err := json.Marshal(result)
	if err == nil {
		writeJSON(w, http.StatusOK, text)
	}
	return err
}
