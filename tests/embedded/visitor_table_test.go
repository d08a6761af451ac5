package embedded_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

// entrance returns the status that a visitor gets, or 0 if it cannot carry the request.
type entrance func(t *testing.T, s *rlserver.Server, v *servertest.Visit) int

// TestVisitorTable runs client/testdata/visitors.json through the entrances that need no other program.
func TestVisitorTable(t *testing.T) {
	table := servertest.ReadVisitors(t, "../..")
	s := startServer(t, rlserver.Options{Addr: anyPort, HTTPAddr: anyPort})
	noError(t, s.ApplyPolicies(t.Context(), strings.NewReader(table.PolicyFile)))
	table.Prepare(t, s.Addr())
	limiter, err := client.New(client.Options{Addrs: []string{s.Addr()}, Timeout: servertest.Timeout})
	noError(t, err)
	defer limiter.Close()

	for _, e := range []struct {
		name  string
		ask   entrance
		field bool // the key is a field with a bound, and not a header
	}{
		{"RESP", visitRESP, true},
		{"JSON", visitJSON, true},
		{"embedded", visitEmbedded, true},
		{"forward-auth", visitForwardAuth, false},
		{"middleware", visitMiddleware(limiter), false},
	} {
		for i, v := range table.Requests {
			if e.field && len(apiKeyOf(&v)) > policy.MaxAPIKey {
				v.Status = http.StatusBadRequest
			}
			if got := e.ask(t, s, &v); got != v.Status && got != 0 {
				t.Errorf("%s, request %d, %s %s %.60q: got %d, want %d",
					e.name, i, v.Method, v.Target, v.Authorization, got, v.Status)
			}
		}
	}
}

// Forward-auth hashes only the values that RL.CHECK refuses, whatever --max-key is.
func TestLongValuesFollowMaxKey(t *testing.T) {
	for _, maxKey := range []int{100, 1000} {
		s := startServer(t, rlserver.Options{HTTPAddr: anyPort, Flags: []string{fmt.Sprint("--max-key=", maxKey)}})
		noError(t, s.ApplyPolicies(t.Context(), strings.NewReader("policies: [{name: org, per: org, limit: 1, window: 1h}]")))
		longest := strings.Repeat("o", maxKey)
		_, err := s.Check(t.Context(), rlserver.Request{Client: "c", Attrs: map[string]string{"org": longest}})
		noError(t, err)
		for org, want := range map[string]int{longest: http.StatusTooManyRequests, longest + "o": http.StatusOK} {
			v := servertest.Visit{Method: "GET", Target: "/", Client: "c", Attrs: map[string]string{"org": org}}
			if got := visitForwardAuth(t, s, &v); got != want {
				t.Errorf("%d bytes with --max-key %d: got %d, want %d", len(org), maxKey, got, want)
			}
		}
	}
}

func apiKeyOf(v *servertest.Visit) string { return strings.Join(v.Authorization, ", ") }

func statusOf(allowed, invalid bool) int {
	switch {
	case invalid:
		return http.StatusBadRequest
	case allowed:
		return http.StatusOK
	}
	return http.StatusTooManyRequests
}

func visitRESP(t *testing.T, s *rlserver.Server, v *servertest.Visit) int {
	t.Helper()
	args := []string{"RL.CHECK", v.Client, "URI", v.Method + " " + v.Target, "TIER", v.Tier, "APIKEY", apiKeyOf(v)}
	for name, value := range v.Attrs {
		args = append(args, "ATTR", name, value)
	}
	reply := servertest.Command(t, s.Addr(), args...)
	return statusOf(reply != ":0", strings.HasPrefix(reply, "-ERR URI") || strings.HasPrefix(reply, "-ERR APIKEY "))
}

func visitJSON(t *testing.T, s *rlserver.Server, v *servertest.Visit) int {
	t.Helper()
	if !utf8.ValidString(apiKeyOf(v)) {
		return 0
	}
	body, err := json.Marshal(map[string]any{
		"client": v.Client, "uri": v.Method + " " + v.Target, "tier": v.Tier, "api_key": apiKeyOf(v), "attrs": v.Attrs,
	})
	noError(t, err)
	response, err := http.Post("http://"+s.HTTPAddr()+"/v1/check", "application/json", bytes.NewReader(body))
	noError(t, err)
	defer response.Body.Close()
	var reply struct{ Granted int }
	noError(t, json.NewDecoder(response.Body).Decode(&reply))
	if response.StatusCode != http.StatusOK {
		return response.StatusCode
	}
	return statusOf(reply.Granted > 0, false)
}

func visitEmbedded(t *testing.T, s *rlserver.Server, v *servertest.Visit) int {
	t.Helper()
	request := rlserver.Request{Client: v.Client, URI: v.Method + " " + v.Target, Tier: v.Tier, APIKey: apiKeyOf(v), Attrs: v.Attrs}
	r, err := s.ReserveCheck(t.Context(), request, 1)
	if errors.Is(err, rlserver.ErrInvalid) {
		return http.StatusBadRequest
	}
	noError(t, err)
	noError(t, r.Release(t.Context()))
	return statusOf(r.Allowed, false)
}

func visitForwardAuth(t *testing.T, s *rlserver.Server, v *servertest.Visit) int {
	t.Helper()
	query := "client=text:" + v.Client + "&api_key=header:Key&tier=header:Tier&attr.org=header:Org"
	r, err := http.NewRequest(http.MethodGet, "http://"+s.HTTPAddr()+"/v1/forward-auth?"+query, nil)
	noError(t, err)
	r.Header = http.Header{
		"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Method": {v.Method}, "X-Forwarded-Uri": {v.Target},
		"Key": v.Authorization, "Tier": {v.Tier}, "Org": {v.Attrs["org"]},
	}
	response, err := http.DefaultClient.Do(r)
	noError(t, err)
	defer response.Body.Close()
	return response.StatusCode
}

func visitMiddleware(limiter *client.Client) entrance {
	return func(_ *testing.T, _ *rlserver.Server, v *servertest.Visit) int {
		rule := httplimit.Rule{
			APIKey: httplimit.Header("Authorization"),
			Key:    func(*http.Request) string { return v.Client },
			Tier:   func(*http.Request) string { return v.Tier },
			Attrs:  func(*http.Request) []client.Attr { return []client.Attr{{Name: "org", Value: v.Attrs["org"]}} },
		}
		r, w := httptest.NewRequest(v.Method, v.Target, nil), httptest.NewRecorder()
		r.Header["Authorization"] = v.Authorization
		httplimit.Middleware(limiter, rule)(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
		return w.Code
	}
}
