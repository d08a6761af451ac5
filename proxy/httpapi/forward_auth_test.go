package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// visitor returns the headers with which a proxy describes a request from 192.0.2.7. Each header in
// more replaces the one of the same name.
func visitor(method, uri string, more ...string) []string {
	headers := []string{"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Method: " + method, "X-Forwarded-Uri: " + uri}
	return append(slices.DeleteFunc(headers, func(header string) bool {
		name, _, _ := strings.Cut(header, " ")
		return slices.ContainsFunc(more, func(other string) bool { return strings.HasPrefix(other, name) })
	}), more...)
}

func forwardRequest(query string, headers ...string) *http.Request {
	r := newRequest("GET", "/v1/forward-auth", "", headers...)
	r.URL.RawQuery = query
	return r
}

func TestForwardAuthReplies(t *testing.T) {
	var eightAttrs string
	for _, name := range "abcdefgh" {
		eightAttrs += "&attr." + string(name) + "=header:V"
	}
	synctest.Test(t, func(t *testing.T) { // the clock starts at 946684800
		s, login := newTestServer(t), visitor("POST", "/login", "Origin: https://example.com")
		for _, c := range []struct {
			query         string
			headers       []string
			want, logLine string // want ends with the rate limit headers
		}{
			{"", visitor("GET", "/free"), "200 []", ""},
			{"", login, `200 [2 1 946686600 "login";q=2;w=3600 "login";a=1;w=1800]`, ""},
			{"&cost=2", login, `429 Come back in 30 minutes. [1800 2 1 946686600 "login";q=2;w=3600 "login";a=1;w=1800]`, ""},
			{"&cost=3&deny=403", login, "403 The cost of this request exceeds the capacity of the limit. [2 1 ", ""},
			{"&attr.tokens=header:T", visitor("POST", "/chat", "T: 30"), "200 [100 70 ", ""},
			{"&attr.tokens=header:T", visitor("POST", "/chat", "T: -30"), "400 attr.tokens is the cost", ""},
			{eightAttrs, visitor("GET", "/wide/"+strings.Repeat("x", 2030), "V: "+strings.Repeat("x", 256)), `400 the bucket key of policy "wide"`, ""},
			{"", visitor("GET", "/stream"), `400 forward-auth cannot use a concurrency limit, because it does not see a request end (policy "streams")`, "streams"},
			{"", visitor("POST", "/login", "Authorization: wrong"), "500 Authorization", "authentication required"},
			{"", visitor("POST", "/login", "Authorization: team"), "500 Authorization", "key patterns"},
			{"", login, "200 [2 0 ", ""},
		} {
			s.log.Reset()
			w := s.do(forwardRequest("client=address"+c.query, c.headers...))
			var values []string
			for _, name := range []string{"Retry-After", "X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "RateLimit-Policy", "RateLimit", "WWW-Authenticate"} {
				values = append(values, w.Header().Values(name)...)
			}
			if got := fmt.Sprint(summary(w), " ", values); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s %q:\n got %s\nwant %s", c.query, c.headers, got, c.want)
			}
			if log := s.log.String(); !strings.Contains(log, c.logLine) || c.logLine == "" && log != "" {
				t.Errorf("%s %q: logged %q, want %q", c.query, c.headers, log, c.logLine)
			}
		}
	})
}

// FuzzForwardAuth checks that no input causes a server error.
func FuzzForwardAuth(f *testing.F) {
	f.Add("client=address", "POST", "/a/../%6Cogin?x", "10.0.0.1")
	f.Add("client=header:V&tier=header:V&attr.tokens=header:V&deny=403", "POST", "http://a/chat", "1e3")
	f.Add("client=text:a&attr.team=header:V&cost=0&hops=2", "head", "//team#%2e", strings.Repeat("x", 5000))
	s := newTestServer(f)
	s.view = s.view.Delete("queue") // its replies would wait
	f.Fuzz(func(t *testing.T, query, method, uri, value string) {
		headers := visitor(method, uri, "V: "+value, "X-Forwarded-Host: "+value)
		if w := s.do(forwardRequest(query, headers...)); w.Code >= http.StatusInternalServerError {
			t.Fatal(summary(w))
		}
	})
}
