package httprate

import (
	"math"
	"net/http"
	"strconv"
	"time"
)

// Decision holds the parts of a decision that response headers report.
type Decision struct {
	Allowed   bool
	Policy    string
	Units     int64         // per Window; 0 if no limit applies
	Window    time.Duration // not sent if Lease is true
	Lease     bool          // the limit is a concurrency limit, so Window is its lease
	Fixed     bool          // a fixed window has decided, and not a fallback for one
	Remaining int64
	Wait      time.Duration // negative if the request can never be allowed
	Reset     time.Duration
}

// windowSlack is how late a reply may arrive, and still give the end of its fixed window exactly.
const windowSlack = 250 * time.Millisecond

// FixedWindowTime returns the time to pass to WriteFields for a decision that arrived now, if its
// Reset lasts until the end of a fixed window. Reset is rounded up and older than now, so their sum
// lies just after that end, and would be rounded up to the next second.
func FixedWindowTime(now time.Time, window time.Duration) time.Time {
	if window%time.Second != 0 { // such a window can end within a second
		return now
	}
	return now.Add(-windowSlack)
}

// FieldNames returns the canonical names of the headers that describe a limit.
func FieldNames() [5]string {
	return [...]string{"X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset", "Ratelimit-Policy", "Ratelimit"}
}

// WriteFields sets the rate limit response headers for d: the common X-RateLimit-Limit (per
// window), -Remaining and -Reset (Unix seconds), and RateLimit-Policy and RateLimit from
// draft-ietf-httpapi-ratelimit-headers-12. A denial also gets Retry-After. Headers with unknown
// values are omitted. d.Reset counts from now.
func WriteFields(h http.Header, d *Decision, now time.Time) {
	if wait := RetryAfter(d); wait != "" {
		h.Set("Retry-After", wait)
	}
	if d.Units == 0 {
		return
	}
	if text := h.Get("X-Ratelimit-Remaining"); text != "" && d.Allowed {
		if before, err := strconv.ParseInt(text, 10, 64); err == nil && before <= d.Remaining {
			// An enclosing middleware has already set headers with as few or fewer remaining units.
			// Keep them, so that the response describes the tightest limit.
			return
		}
	}
	values := FieldValues(d, now)
	for i, name := range FieldNames() {
		h[name] = values[i : i+1 : i+1]
	}
}

// RetryAfter returns the value of the header Retry-After, or "" if d is allowed or never will be.
func RetryAfter(d *Decision) string {
	if d.Allowed || d.Wait < 0 {
		return ""
	}
	return strconv.FormatInt(seconds(d.Wait), 10)
}

// FieldValues returns the values of the headers in FieldNames. d.Units must not be 0.
func FieldValues(d *Decision, now time.Time) (values [5]string) {
	// All values share one string, which saves allocations.
	var ends [len(values)]int
	b := make([]byte, 0, 256)
	for i, n := range [...]int64{d.Units, d.Remaining, now.Add(d.Reset + time.Second - 1).Unix()} {
		b = strconv.AppendInt(b, n, 10)
		ends[i] = len(b)
	}
	b = appendParameter(appendQuoted(b, d.Policy), ";q=", d.Units)
	// State the window only if it is in whole seconds, as the IETF draft requires.
	if !d.Lease && d.Window%time.Second == 0 {
		b = appendParameter(b, ";w=", int64(d.Window/time.Second))
	}
	ends[3] = len(b)
	b = appendParameter(appendQuoted(b, d.Policy), ";a=", d.Remaining)
	if !d.Lease {
		b = appendParameter(b, ";w=", effectiveWindow(d))
	}
	ends[4] = len(b)

	text, start := string(b), 0
	for i, end := range ends {
		values[i], start = text[start:end], end
	}
	return values
}

func appendParameter(b []byte, prefix string, n int64) []byte {
	return strconv.AppendInt(append(b, prefix...), n, 10)
}

// maxInteger is the largest integer of a structured field (RFC 9651).
const maxInteger = 999_999_999_999_999

// effectiveWindow returns the seconds within which a client may use no more than the remaining
// units. Clients pace themselves by dividing the remaining units by this window. The time until the
// bucket is full can therefore be too short: for a nearly full bucket, it would advertise many times
// the limit's rate. A fixed window returns all units at its end, which an unused one does not report.
func effectiveWindow(d *Decision) int64 {
	if !d.Allowed && d.Wait >= 0 {
		return seconds(d.Wait)
	}
	if d.Fixed && d.Reset > 0 {
		return seconds(d.Reset)
	}
	paced := float64(d.Remaining) * float64(d.Window.Milliseconds()) / float64(d.Units*1000)
	return int64(min(math.Ceil(max(paced, d.Reset.Seconds(), 1)), maxInteger))
}

// seconds returns d in whole seconds, rounded up. The minimum is 1, because an immediate retry
// would be denied again.
func seconds(d time.Duration) int64 {
	return max(int64((d+time.Second-1)/time.Second), 1)
}

// appendQuoted appends name as a structured field string (RFC 9651). It replaces characters outside
// printable ASCII with underscores.
func appendQuoted(b []byte, name string) []byte {
	b = append(b, '"')
	for _, c := range name {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case c < ' ' || c > '~':
			b = append(b, '_')
		default:
			b = append(b, byte(c))
		}
	}
	return append(b, '"')
}
