package httplimit

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/client"
)

// TestResponses runs the cases that the middleware for Python and Node.js must pass too.
func TestResponses(t *testing.T) {
	var cases []struct {
		Name    string
		Reply   []any // of RL.CHECK, with or without WITHALGO
		Asked   int64 `json:"asked_ms"`
		Arrived int64 `json:"arrived_ms"`
		Headers map[string]string
		Body    any
	}
	text, err := os.ReadFile("../testdata/responses.json")
	if err = errors.Join(err, json.Unmarshal(text, &cases)); err != nil {
		t.Fatal(err)
	}
	for _, tc := range cases {
		w := httptest.NewRecorder()
		d := decisionOf(tc.Reply)
		writeFields(w.Header(), &d, "", resetStart(&d, client.Limit{}, time.UnixMilli(tc.Asked), time.UnixMilli(tc.Arrived)))
		headers := map[string]string{}
		for name, values := range w.Header() {
			headers[strings.ToLower(name)] = strings.Join(values, ",")
		}
		var body any
		if !d.Allowed {
			tooManyRequests(w, new(http.Request).WithContext(context.WithValue(t.Context(), decisionKey{}, d)))
			if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil {
				t.Fatal(err)
			}
		}
		if diff := cmp.Diff(tc.Headers, headers) + cmp.Diff(tc.Body, body); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.Name, diff)
		}
	}
}

func decisionOf(reply []any) client.Decision {
	number := func(i int) int64 {
		n, _ := reply[i].(float64)
		return int64(n)
	}
	ms := func(i int) time.Duration { return time.Duration(number(i)) * time.Millisecond }
	d := client.Decision{
		Allowed: number(0) > 0, Remaining: number(2), Wait: ms(3), Reset: ms(4),
		Policy: "default", Units: number(7), Window: ms(8),
	}
	if name, ok := reply[5].(string); ok {
		d.Policy = name
	}
	if len(reply) > 10 {
		algorithm, _ := reply[10].(string)
		d.Algorithm = client.Algorithm(algorithm)
	}
	d.Busy = len(reply) > 11
	if number(9) == 2 {
		d.Source = client.FellBack
	}
	return d
}

func TestResetHeader(t *testing.T) {
	const ms, day = time.Millisecond, 24 * time.Hour
	fixed := client.Limit{Algorithm: client.FixedWindow}
	asked, arrived := time.Unix(1000, 0), time.Unix(1000, int64(10*ms))
	for _, tc := range []struct {
		name     string
		limit    client.Limit
		decision client.Decision
		want     string
	}{
		{"a fixed window", fixed, client.Decision{Window: time.Second, Reset: 1001 * ms}, "1001"},
		{"a fixed window of 1.1 s", fixed, client.Decision{Window: 1100 * ms, Reset: 1001 * ms}, "1002"},
		{"a fallback", fixed, client.Decision{Window: time.Second, Reset: 100 * ms, Source: client.FellBack}, "1001"},
		{"a token bucket", client.Limit{Units: 1}, client.Decision{Window: day, Reset: 20001 * ms}, "1021"},
	} {
		h := http.Header{}
		tc.decision.Units = 1
		writeFields(h, &tc.decision, tc.limit.Algorithm, resetStart(&tc.decision, tc.limit, asked, arrived))
		if got := h.Get("X-RateLimit-Reset"); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}
