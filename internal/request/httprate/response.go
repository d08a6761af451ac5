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
	detail := "Come back in " + inWords(seconds(wait)) + "."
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

// Write sends p as the response.
func (p Problem) Write(w http.ResponseWriter) {
	body, _ := json.Marshal(p) // encoding strings and an int cannot fail
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(p.Status)
	_, _ = w.Write(append(body, '\n')) // a write error means that the client has disconnected
}
