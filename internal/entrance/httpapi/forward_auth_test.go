package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rlserver/rlserver/internal/request/httprate"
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

// describe returns what the policies see of a forward-auth request, or the status and the error.
func describe(r *http.Request) string {
	var c call
	err := c.query.parse(r.URL.RawQuery)
	if err == nil {
		err = c.describeVisitor(r)
	}
	if err != nil {
		return fmt.Sprint(statusOf(err), " ", err)
	}
	return fmt.Sprintf("%s|%s|%s|%s", c.req.About.Client, c.req.About.Tier, c.req.About.Endpoint, c.req.About.Attrs)
}

func TestVisitorEndpoint(t *testing.T) {
	for _, c := range []struct{ method, uri, want string }{
		{"POST", "/login?next=%zz/../#x", "|POST /login|"},
		{"POST", "/login#x?y", "|POST /login|"},
		{"POST", "//login", "|POST /login|"},
		{"POST", "/a/./../%6Cogin", "|POST /login|"},
		{"POST", "https://example.com:8443/login?x=http://a/b", "|POST /login|"},
		{"POST", "/go/http://a/b", "|POST /go/http:/a/b|"},
		{"HEAD", "http://example.com?/login", "|GET /|"},
		{"GET", "/a%2Fb%3F/%252e%252e/", "|GET /a%2Fb%3F/%252e%252e/|"},
		{"GET", "/caf\xc3\xa9/%2e%2e%2e", "|GET /café/...|"},
		{"OPTIONS", "*", "|OPTIONS *|"},
		{"GET", "/" + strings.Repeat("x", 2043) + "?" + strings.Repeat("x", 9000), "|GET /xxx"},
		{"POST", strings.Repeat("/x/..", 1000) + "/login", "|POST /login|"},
		{"GET", "/" + strings.Repeat("x", 2044), "414 X-Forwarded-Uri"},
		{"GET", "/a%zz/../login", "400 X-Forwarded-Uri has a bad escape"},
		{"GET", "/a%", "400 X-Forwarded-Uri has a bad escape"},
		{"GET", "/a/%2e%2E/login", "400 X-Forwarded-Uri has an escaped dot segment"},
		{"GET", "/%2e/login", "400 X-Forwarded-Uri has an escaped dot segment"},
		{"GET", "/a%2f..%2flogin", "400 X-Forwarded-Uri has an escaped dot segment"},
		{"GET", "login", "400 X-Forwarded-Uri must hold"},
		{"GET", "a/b://c/d", "400 X-Forwarded-Uri must hold"},
		{"GET", "", "400 X-Forwarded-Uri must hold"},
		{"GET /free", "/login", "400 X-Forwarded-Method must hold"},
		{"", "/login", "400 X-Forwarded-Method must hold"},
	} {
		if got := describe(forwardRequest("client=address", visitor(c.method, c.uri)...)); !strings.Contains(got, c.want) {
			t.Errorf("%s %.60s: got %.100s, want %s", c.method, c.uri, got, c.want)
		}
	}
}

func TestVisitorValues(t *testing.T) {
	const plain, xff = "192.0.2.7||GET /|[{address 192.0.2.7}", "X-Forwarded-For: "
	long, tooMany := strings.Repeat("x", 257), "client=address"
	for i := range maxQueryAttrs + 1 {
		tooMany += fmt.Sprintf("&attr.a%d=header:A", i)
	}
	for _, c := range []struct {
		query   string
		headers []string
		want    string
	}{
		{"client=address", []string{"X-Real-Ip: 10.0.0.1", "Forwarded: for=10.0.0.1", "X-Tier: gold"}, plain + "]"},
		{"client=address", []string{xff + `", junk,10.0.0.1, 192.0.2.7:99`}, plain},
		{"client=address", []string{xff + "::ffff:192.0.2.7"}, plain},
		{"client=address", []string{xff + "[2001:db8:1:2::9%eth0]:80"}, "2001:db8:1:2::/64|"},
		{"client=address&hops=2", []string{xff + "10.0.0.1, 192.0.2.7,", xff + "10.0.0.2"}, plain},
		{"client=address&hops=3", []string{xff + "192.0.2.7, 10.0.0.2"}, plain},
		{"client=address", []string{xff + "192.0.2.7, unknown"}, `400 X-Forwarded-For must hold the visitor's IP address, got "unknown"`},
		{"client=address", []string{xff}, "400 X-Forwarded-For must hold"},
		{"client=address", []string{"X-Forwarded-Host: Example.COM.:x"}, plain + " {host example.com}]"},
		{"client=address", []string{"X-Forwarded-Host: [::1]:80"}, plain + " {host ::1}]"},
		{"client=address", []string{"X-Forwarded-Host: " + long}, plain + " {host " + httprate.Bounded(long)},
		{"client=address", []string{"X-Forwarded-Uri: /a", "X-Forwarded-Uri: /b"}, "400 the header X-Forwarded-Uri is sent more than once"},
		{"client=header:x-key&tier=header:T&attr.a=header:A", nil, plain + "]"},
		{"client=header:x-key", []string{"X-Key: "}, plain},
		{"client=header:x-key&tier=header:T&attr.a=header:A", []string{"X-Key: k", "T: t", "A: "}, "k|t|GET /|[{address 192.0.2.7} {a }]"},
		{"client=header:K&tier=header:K", []string{"K: " + long}, strings.Repeat(httprate.Bounded(long)+"|", 2)},
		{"client=header:host", nil, "example.com|"},
		{"client=header:K", []string{"K: a", "K: a"}, "400 the header K is sent more than once"},
		{"client=address&attr.a=header:K", []string{"K: a", "K: b"}, "400 the header K is sent more than once"},
		{"client=text%3Aa+b&tier=text:t&attr.a=text:1&", nil, "a b|t|GET /|[{address 192.0.2.7} {a 1}]"},
		{"", nil, "400 missing parameter: client"},
		{"client=alice", nil, "400 client must be address"},
		{"client=text:", nil, "400 client must be address"},
		{"client=header:a%20b", nil, "400 client must be address"},
		{"client=address&%63lient=text:a", nil, `400 parameter "client" is given twice`},
		{"client=address&x=%", nil, `400 parameter "x=%" has a bad escape`},
		{"client=address&Tier=text:a", nil, `400 unknown parameter "Tier"`},
		{"client=address&tier=gold", nil, "400 tier must be header:NAME"},
		{"client=address&attr.a=address", nil, `400 "attr.a" must be header:NAME`},
		{"client=address&attr.address=header:A", nil, "400 attr.address cannot be given"},
		{tooMany, nil, "400 attr.NAME may be given at most 14 times"},
		{"client=address&cost=-1", nil, "400 cost must be an integer"},
		{"client=address&hops=0", nil, "400 hops must be an integer"},
		{"client=address&deny=200", nil, "400 deny must be 429 or 403"},
	} {
		if got := describe(forwardRequest(c.query, visitor("GET", "/", c.headers...)...)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%.60s %.60q:\n got %s\nwant %s", c.query, c.headers, got, c.want)
		}
	}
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
			{"&cost=2", login, `429 Come back in 1800 s. [1800 2 1 946686600 "login";q=2;w=3600 "login";a=1;w=1800]`, ""},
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

// FuzzForwardAuth checks that no input causes a server error, and that neither a query string nor a
// forged start of X-Forwarded-For changes what the policies see.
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
		want := describe(forwardRequest("client=address", visitor(method, uri)...))
		got := describe(forwardRequest("client=address", visitor(method, uri+"?"+value, "X-Forwarded-For: "+value+",192.0.2.7")...))
		if got != want && (got[:3] != "400" || want[:3] != "400") {
			t.Fatalf("got %s, want %s", got, want)
		}
		const trusted = "client=address&trusted=10.0.0.0/8"
		got = describe(forwardRequest(trusted, visitor(method, uri, "X-Forwarded-For: "+value+",192.0.2.7,10.0.0.1")...))
		if got != want {
			t.Fatalf("with trusted: got %s, want %s", got, want)
		}
	})
}
