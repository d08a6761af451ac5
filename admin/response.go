package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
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
	writeBody(w, status, "application/problem+json", append(text, '\n'))
}

func writeBody(w http.ResponseWriter, status int, contentType string, body []byte) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_, _ = yield.Write(w, body) // fails only if the client has disconnected
}

func writeJSON(w http.ResponseWriter, status int, text []byte) {
	writeBody(w, status, "application/json", append(text, '\n'))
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

// listing is one page of a list that is sorted by name: {"field": [...], "next": "..."}.
type listing struct {
	text     []byte
	n, count int64  // items so far, and at most
	next     string // the first name of the next page
}

// newListing begins a page. The query parameter count is its size, which may be up to most.
func newListing(r *http.Request, field string, most int64) (*listing, error) {
	count, err := countParameter(r, defaultListed, most)
	return &listing{text: []byte(`{"` + field + `": [`), count: count}, err
}

// add adds an item, or reports false if the page is full.
func (l *listing) add(name string, appendJSON func([]byte) []byte) bool {
	if l.n == l.count || len(l.text) > maxListedSize {
		l.next = name
		return false
	}
	if l.n > 0 {
		l.text = append(l.text, ',')
	}
	l.text = appendJSON(append(l.text, '\n'))
	l.n++
	return true
}

func (l *listing) write(w http.ResponseWriter) {
	text := append(l.text, "\n]"...)
	if l.next != "" {
		text = yamldoc.AppendJSONString(append(text, `, "next": `...), l.next)
	}
	writeJSON(w, http.StatusOK, append(text, '}'))
}

// writeText sends a response with one line of plain text.
func writeText(w http.ResponseWriter, status int, text string) {
	writeBody(w, status, "text/plain; charset=utf-8", []byte(text+"\n"))
}

func createdIf(created bool) int {
	if created {
		return http.StatusCreated
	}
	return http.StatusOK
}

func setETag(w http.ResponseWriter, version uint64) {
	w.Header().Set("ETag", fmt.Sprintf("%q", strconv.FormatUint(version, 10)))
}

// withList adds a field with a list of strings to a JSON object, unless the list is empty.
func withList(object []byte, field string, list []string) []byte {
	if len(list) == 0 {
		return object
	}
	text := fmt.Appendf(object[:len(object)-1], `, %q: [`, field)
	for i, item := range list {
		if i > 0 {
			text = append(text, ", "...)
		}
		text = yamldoc.AppendJSONString(text, item)
	}
	return append(text, "]}"...)
}

// notNull returns a copy of list that JSON encodes as [] instead of null if it is empty.
func notNull[T any](list []T) []T { return append([]T{}, list...) }
