package httplimit

import (
	"bufio"
	"cmp"
	"io"
	"math"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/request/httprate"
)

// serveMerged calls next, and leaves one set of rate limit fields in the response
// if next or its upstream writes such fields too. It returns the response's status,
// which may be 0 if began is nil. began gets the status when the response begins.
func serveMerged(next http.Handler, w http.ResponseWriter, r *http.Request, began func(status int)) int {
	own := readFields(w.Header())
	if len(own[xRemaining]) == 0 && began == nil {
		next.ServeHTTP(w, r)
		return 0
	}
	merging := &mergingWriter{ResponseWriter: w, own: own, began: began}
	if _, ok := w.(http.Hijacker); ok {
		next.ServeHTTP(hijackWriter{merging}, r)
	} else {
		next.ServeHTTP(merging, r)
	}
	merging.finish(http.StatusOK)
	return merging.status
}

// mergingWriter is a ResponseWriter that chooses between the middleware's and the handler's rate
// limit headers just before they are sent. It passes on the optional interfaces of net/http's
// writers.
type mergingWriter struct {
	http.ResponseWriter

	own      fieldSet // rate limit headers that the middleware set
	interim  bool     // a 1xx response was sent; ReverseProxy then clears the header
	hijacked bool
	status   int              // 0 until the final header is sent
	began    func(status int) // may be nil
}

// merge keeps either the middleware's or the handler's rate limit headers, whichever show fewer
// remaining units. If the handler denied the request, its headers win, because they explain the
// response.
func (w *mergingWriter) merge(status int) {
	if len(w.own[xRemaining]) == 0 {
		return
	}
	h := w.ResponseWriter.Header()
	added, found := w.own.added(h)
	if !found && !w.interim {
		return
	}
	ours, _ := w.own.remaining()
	theirs, position := added.remaining()
	denied := status == http.StatusTooManyRequests || h.Get("Retry-After") != ""
	if theirs < ours || denied && theirs != unknown {
		added.replace(h, position)
	} else {
		w.own.replace(h, 0)
	}
}

func (w *mergingWriter) finish(status int) {
	if w.status == 0 {
		w.begin(status)
		w.merge(status)
	}
}

func (w *mergingWriter) begin(status int) {
	w.status = cmp.Or(w.status, status)
	if w.began != nil {
		w.began(w.status)
	}
}

// Header implements http.ResponseWriter.
func (w *mergingWriter) Header() http.Header {
	// For a protocol upgrade, ReverseProxy hijacks the connection, adds the upstream's fields, and
	// calls Header again to write the response itself. This is the last chance to merge the fields.
	if w.hijacked {
		w.merge(http.StatusSwitchingProtocols)
	}
	return w.ResponseWriter.Header()
}

// WriteHeader implements http.ResponseWriter.
func (w *mergingWriter) WriteHeader(status int) {
	if status < http.StatusOK && status != http.StatusSwitchingProtocols {
		w.interim = true
	} else {
		w.finish(status)
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *mergingWriter) Write(p []byte) (int, error) {
	w.finish(http.StatusOK)
	return w.ResponseWriter.Write(p)
}

// WriteString implements io.StringWriter.
func (w *mergingWriter) WriteString(s string) (int, error) {
	w.finish(http.StatusOK)
	return io.WriteString(w.ResponseWriter, s)
}

// ReadFrom implements io.ReaderFrom.
func (w *mergingWriter) ReadFrom(r io.Reader) (int64, error) {
	w.finish(http.StatusOK)
	return io.Copy(w.ResponseWriter, r)
}

// Flush implements http.Flusher.
func (w *mergingWriter) Flush() { _ = w.FlushError() }

// FlushError implements flushing for http.ResponseController.
func (w *mergingWriter) FlushError() error {
	w.finish(http.StatusOK)
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Push implements http.Pusher.
func (w *mergingWriter) Push(target string, options *http.PushOptions) error {
	if pusher, ok := w.ResponseWriter.(http.Pusher); ok {
		return pusher.Push(target, options)
	}
	return http.ErrNotSupported
}

// CloseNotify implements http.CloseNotifier.
func (w *mergingWriter) CloseNotify() <-chan bool {
	if notifier, ok := w.ResponseWriter.(interface{ CloseNotify() <-chan bool }); ok {
		return notifier.CloseNotify()
	}
	return nil
}

func (w *mergingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// hijackWriter adds Hijack to a mergingWriter whose underlying writer supports it. It is a separate
// type because handlers test for http.Hijacker to choose a protocol.
type hijackWriter struct{ *mergingWriter }

// Hijack implements http.Hijacker.
func (w hijackWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err == nil {
		w.hijacked = true
		w.begin(http.StatusSwitchingProtocols)
	}
	return conn, buffers, err
}

// The position of each rate limit header in a fieldSet, and in httprate.FieldNames.
const (
	xLimit = iota
	xRemaining
	xReset
	draftPolicy
	draftLimit
	fieldCount
)

// unknown is the value for the remaining units if the headers contain no valid number.
const unknown = math.MaxInt64

// fieldSet holds the values of the header fields that describe a limit.
type fieldSet [fieldCount][]string

func readFields(h http.Header) (set fieldSet) {
	for i, name := range httprate.FieldNames() {
		set[i] = h[name]
	}
	return set
}

// fieldIndex returns the fieldSet index of a header name, ignoring case, or -1.
func fieldIndex(name string) int {
	names := httprate.FieldNames()
	return slices.IndexFunc(names[:], func(known string) bool { return strings.EqualFold(name, known) })
}

// added returns the rate limit header values that were added to h or set in it since s was read from
// h. found reports whether there are any.
func (s *fieldSet) added(h http.Header) (added fieldSet, found bool) {
	for name, values := range h {
		i := fieldIndex(name)
		if i < 0 || len(values) == 0 {
			continue
		}
		// Skip the header's first value if the middleware set it, and not the handler. Header.Set
		// allocates a new slice, so comparing addresses detects a replacement even by an equal
		// value. Header.Add keeps the old value first.
		if own := s[i]; len(own) > 0 && (&values[0] == &own[0] || len(values) > 1 && values[0] == own[0]) {
			values = values[1:]
		}
		added[i] = append(added[i], values...)
		found = found || len(values) > 0
	}
	return added, found
}

// remaining returns the lowest number of remaining units in the headers of s, or unknown if they
// have none. position is the index of the lowest value of X-RateLimit-Remaining.
func (s *fieldSet) remaining() (least int64, position int) {
	least = unknown
	for i, value := range s[xRemaining] {
		for number := range strings.SplitSeq(value, ",") {
			if n := parseUnits(number); n < least {
				least, position = n, i
			}
		}
	}
	for _, value := range s[draftLimit] {
		for parameter := range strings.FieldsFuncSeq(value, func(c rune) bool { return c == ';' || c == ',' }) {
			// The RateLimit header has the remaining units in its parameter "a". Earlier IETF drafts
			// call the parameter "r" or "remaining".
			if name, number, _ := strings.Cut(strings.TrimSpace(parameter), "="); name == "a" || name == "r" || name == "remaining" {
				least = min(least, parseUnits(number))
			}
		}
	}
	return least, position
}

// parseUnits returns the whole part of a number that is not negative, or unknown.
func parseUnits(text string) int64 {
	whole, _, _ := strings.Cut(strings.TrimSpace(text), ".")
	if n, err := strconv.ParseInt(whole, 10, 64); err == nil && n >= 0 {
		return n
	}
	return unknown
}

// replace replaces all rate limit headers in h with s. The X-RateLimit headers are not lists, so
// they keep only the value at position.
func (s *fieldSet) replace(h http.Header, position int) {
	for name := range h {
		if fieldIndex(name) >= 0 {
			delete(h, name)
		}
	}
	for i, name := range httprate.FieldNames() {
		switch values := s[i]; {
		case i <= xReset && position < len(values):
			h[name] = values[position : position+1]
		case i > xReset && len(values) > 0:
			h[name] = values
		}
	}
}
