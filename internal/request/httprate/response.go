package httprate

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"
)

// Problem is a problem details response body (RFC 9457).
type Problem struct {
	Type     string   `json:"type,omitempty"`
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Detail   string   `json:"detail,omitempty"`
	Violated []string `json:"violated-policies,omitempty"`
}

// NewProblem returns a Problem whose title is the text of status.
func NewProblem(status int, detail string) Problem {
	return Problem{Title: http.StatusText(status), Status: status, Detail: detail}
}

// Denied returns the Problem of a request that policy denied: status 429 with the quota-exceeded
// type of the IETF rate limit headers draft. wait is negative if the request can never be allowed.
// units is the policy's limit, which is 0 for a block.
func Denied(policy string, units int64, wait time.Duration) Problem {
	detail := comeBack(wait)
	switch {
	case wait >= 0:
	case units == 0:
		detail = "This request is blocked."
	default:
		detail = "The cost of this request exceeds the capacity of the limit."
	}
	return Problem{
		Type:     "https://iana.org/assignments/http-problem-types#quota-exceeded",
		Title:    "Too many requests",
		Status:   http.StatusTooManyRequests,
		Detail:   detail,
		Violated: []string{policy},
	}
}

// Busy returns the Problem of a request that a policy with FAIR denied for the time wait. It has the draft's type for
// a service that lacks capacity. The status is 429, because proxies take a 503 for a failure of the limiter.
func Busy(policy string, wait time.Duration) Problem {
	return Problem{
		Type:     "https://iana.org/assignments/http-problem-types#temporary-reduced-capacity",
		Title:    "The service is busy",
		Status:   http.StatusTooManyRequests,
		Detail:   comeBack(wait),
		Violated: []string{policy},
	}
}

func comeBack(wait time.Duration) string { return "Come back in " + inWords(seconds(wait)) + "." }

// inWords rounds a wait in seconds down to the largest unit of which it has at least two.
func inWords(wait int64) string {
	for _, unit := range []struct {
		name   string
		length int64
	}{{"days", 86400}, {"hours", 3600}, {"minutes", 60}} {
		if wait >= 2*unit.length {
			return strconv.FormatInt(wait/unit.length, 10) + " " + unit.name
		}
	}
	return strconv.FormatInt(wait, 10) + " s"
}

// ProblemType is the media type of a Problem.
const ProblemType = "application/problem+json"

// JSON returns p in one line.
func (p Problem) JSON() []byte {
	body, _ := json.Marshal(p) // encoding strings and an int cannot fail
	return body
}

// Write sends p as the response.
func (p Problem) Write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", ProblemType)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(p.Status)
	_, _ = w.Write(append(p.JSON(), '\n')) // a write error means that the client has disconnected
}
