package forwardauth

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// question is an envelope with its parameters in a query.
type question struct {
	Envelope

	query  string
	header http.Header
}

func (q question) ReadParams(p *Params) error { return p.ReadQuery(q.query) }

func (q question) Header(name string) (string, int) {
	return strings.Join(q.header[name], ","), len(q.header[name])
}

func forwardRequest(query string, headers ...string) question {
	q := question{query: query, header: http.Header{"Host": {"example.com"}}}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		q.header.Add(name, value)
	}
	return q
}

// visitor returns the headers with which a proxy describes a request from 192.0.2.7. Each header in
// more replaces the one of the same name.
func visitor(method, uri string, more ...string) []string {
	headers := []string{"X-Forwarded-For: 192.0.2.7", "X-Forwarded-Method: " + method, "X-Forwarded-Uri: " + uri}
	return append(slices.DeleteFunc(headers, func(header string) bool {
		name, _, _ := strings.Cut(header, " ")
		return slices.ContainsFunc(more, func(other string) bool { return strings.HasPrefix(other, name) })
	}), more...)
}

func (q question) read() (*policy.Request, error) {
	c := new(call)
	if err := c.readParams(q); err != nil {
		return &c.req.About, mistake{err}
	}
	return &c.req.About, c.describeVisitor(q)
}

// describe returns what the policies see of a request, or the status and the error.
func describe(q question) string {
	about, err := q.read()
	if err != nil {
		return fmt.Sprint(httpresult.StatusOf(err), " ", err)
	}
	return fmt.Sprintf("%s|%s|%s|%s", about.Client, about.Tier, about.Endpoint, about.Attrs)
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
	for i := range maxAttrs + 1 {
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

func TestVisitorAddress(t *testing.T) {
	const (
		trusted  = "client=address&trusted=10.0.0.0/8,+2001:db8:f::1"
		inHeader = trusted + "&address=header:real-ip"
		viewer   = trusted + "&address=header:CloudFront-Viewer-Address"
		standard = trusted + "&address=header:Forwarded"
		byKey    = "client=header:Key"
		bad      = "400 X-Forwarded-For must hold the visitor's IP address, got "
		badReal  = "400 Real-Ip must hold the visitor's IP address, got "
		none     = "k [] invalid IP"
		v6       = "2001:db8::/64 [{address 2001:db8::/64}] 2001:db8::7 "
	)
	is := func(addr string) string { return fmt.Sprintf("%s [{address %[1]s}] %[1]s", addr) }
	for _, c := range []struct{ query, forwarded, headers, want string }{
		{"client=address", "2001:db8::7", "", "2001:db8::/64 [{address 2001:db8::/64}] 2001:db8::7"},
		{byKey, "2001:db8::7", "Key: 2001:db8::7", "2001:db8::7 [{address 2001:db8::/64}] 2001:db8::7"},

		{trusted, "192.0.2.7", "", is("192.0.2.7")},
		{trusted, "10.0.0.9, 192.0.2.7", "", is("192.0.2.7")},
		{trusted, `junk", 192.0.2.8, 192.0.2.7:1,, ::ffff:10.0.0.1, [2001:db8:f::1]:2`, "", is("192.0.2.7")},
		{trusted, "192.0.2.7", "X-Forwarded-For: 10.0.0.1", is("192.0.2.7")},
		{trusted, "10.0.0.2, 10.0.0.1", "", is("10.0.0.2")},
		{trusted, "192.0.2.7, unknown, 10.0.0.1", "", bad + `"unknown"`},
		{trusted, `192.0.2.7, "10.0.0.2, 10.0.0.1`, "", bad},
		{trusted, "192.0.2.7, unknown", "", bad + `"unknown"`},

		{inHeader, "192.0.2.8, 10.0.0.1", "Real-Ip: 192.0.2.7", is("192.0.2.7")},
		{inHeader, "10.0.0.1, 192.0.2.7", "Real-Ip: 192.0.2.8", is("192.0.2.7")},
		{inHeader, "192.0.2.7", "Real-Ip: a|Real-Ip: b", is("192.0.2.7")},
		{inHeader, "192.0.2.7, 10.0.0.1", "", badReal + `""`},
		{inHeader, "10.0.0.1", "Real-Ip: unknown", badReal + `"unknown"`},
		{inHeader, "10.0.0.1", "Real-Ip: 192.0.2.8:1, 192.0.2.7", badReal},
		{inHeader, "10.0.0.1", "Real-Ip: 2001:db8::8%a, 192.0.2.7", badReal},
		{inHeader, "10.0.0.1", "Real-Ip: 192.0.2.8|Real-Ip: 192.0.2.7", badReal},
		{inHeader, "10.0.0.1", "Real-Ip: 2001:db8:0:0:0:0:0:7:443", v6},
		{trusted, "::ffff:192.0.2.7:50235, 10.0.0.1", "", is("192.0.2.7")},

		{viewer, "10.0.0.1", "CloudFront-Viewer-Address: 192.0.2.7:50235", is("192.0.2.7")},
		{viewer, "10.0.0.1", "CloudFront-Viewer-Address: 2001:db8:0:0:0:0:0:7:50235", v6},
		{viewer, "10.0.0.1", "CloudFront-Viewer-Address: 2001:db8::7:443", v6},
		{viewer, "10.0.0.1", "CloudFront-Viewer-Address: [2001:db8::7]:443", v6},
		{viewer, "10.0.0.1", "CloudFront-Viewer-Address: 192.0.2.8:1, 192.0.2.7:1", "400 Cloudfront-Viewer-Address must"},

		{standard, "10.0.0.1", "Forwarded: for=192.0.2.7;proto=https", is("192.0.2.7")},
		{standard, "10.0.0.1", `Forwarded: by=_a;For="[2001:db8::7]:4711";host="a,b"`, v6},
		{standard, "10.0.0.1", `Forwarded: for="192.0.2.8, for="192.0.2.7:_x", for=10.0.0.2`, is("192.0.2.7")},
		{standard, "10.0.0.1", "Forwarded: for=192.0.2.8|Forwarded: for=192.0.2.7", is("192.0.2.7")},
		{standard, "10.0.0.1", "Forwarded: for=192.0.2.8, for=unknown", "400 Forwarded must"},
		{standard, "10.0.0.1", "Forwarded: for=192.0.2.8, proto=https", "400 Forwarded must"},
		{standard, "10.0.0.1", "Forwarded: ,", "400 Forwarded must"},

		{byKey, "", "Key: k", none},
		{byKey, "@", "Key: k", none},
		{byKey, "192.0.2.8, unix:", "Key: k", none},
		{"client=text:k&hops=2", "unix:", "", none},
		{byKey + "&trusted=10.0.0.1&address=header:Real-Ip", "10.0.0.1, unix:", "Key: k|Real-Ip: 192.0.2.8", none},
		{"client=address&hops=2", "192.0.2.7, unix:", "", is("192.0.2.7")},
		{"client=address", "unix:", "", bad + `"unix:"`},
		{byKey, "unix:", "Key: ", bad + `"unix:"`},
		{byKey, "unknown", "Key: k", bad + `"unknown"`},
		{byKey + "&hops=2", "unix:, 192.0.2.7", "Key: k", bad + `"unix:"`},
		{byKey + "&trusted=10.0.0.1", "unix:, 10.0.0.1", "Key: k", bad + `"unix:"`},

		{trusted + "&hops=1", "", "", "400 hops and trusted cannot both be given"},
		{"client=address&trusted=", "", "", `400 trusted must list IP addresses or ranges, such as 10.0.0.0/8,::1, got ""`},
		{"client=address&trusted=::1,10.0.0.0/33", "", "", `400 trusted must list`},
		{"client=address&address=header:Real-Ip", "", "", "400 address needs trusted"},
		{trusted + "&address=text:192.0.2.7", "", "", `400 address must be header:NAME, got "text:192.0.2.7"`},
	} {
		headers := strings.FieldsFunc(c.headers, func(r rune) bool { return r == '|' })
		r := forwardRequest(c.query, visitor("GET", "/", append([]string{ForwardedFor + ": " + c.forwarded}, headers...)...)...)
		about, err := r.read()
		got := fmt.Sprintf("%s %s %s ", about.Client, about.Attrs, about.Address)
		if err != nil {
			got = fmt.Sprint(httpresult.StatusOf(err), " ", err)
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s from %q with %q:\n got %s\nwant %s", c.query, c.forwarded, c.headers, got, c.want)
		}
	}
}

// TestMistakes checks which errors are blamed on the configuration. A visitor must not be able to cause one.
func TestMistakes(t *testing.T) {
	const address = "client=address"
	all := visitor("GET", "/")
	for _, c := range []struct {
		query   string
		headers []string
		want    bool
	}{
		{"", all, true},
		{"client=address&teir=text:gold", all, true},
		{"client=address&hops=2&trusted=::1", all, true},
		{address, []string{all[1], all[2]}, true},
		{address, []string{all[0], all[2]}, true},
		{address, []string{all[0], all[1]}, true},
		{address, visitor("GET", "/", "X-Forwarded-For: unix:"), true},
		{address + "&trusted=192.0.2.7&address=header:Real-Ip", visitor("GET", "/", "X-Forwarded-For: ::1, 192.0.2.7"), true},
		{address + "&trusted=192.0.2.7&address=header:Real-Ip", visitor("GET", "/", "Real-Ip: for=192.0.2.8"), true},

		{address, visitor("GET", "/%zz"), false},
		{address, visitor("GET", ""), false},
		{address, visitor("G T", "/"), false},
		{address, visitor("GET", "/"+strings.Repeat("x", 3000)), false},
		{address + "&hops=2", visitor("GET", "/", "X-Forwarded-For: unix:, 192.0.2.7"), false},
		{address + "&api_key=header:K", visitor("GET", "/", "K: a", "K: b"), false},
		{"client=header:K", visitor("GET", "/", "X-Forwarded-For: unix:"), false},
	} {
		_, err := forwardRequest(c.query, c.headers...).read()
		if got := errors.As(err, new(mistake)); err == nil || got != c.want {
			t.Errorf("%s %.60q: got the error %v, as a mistake: %t", c.query, c.headers, err, got)
		}
	}
}

// FuzzVisitor checks that neither a query string nor a forged start of X-Forwarded-For changes what the policies see.
func FuzzVisitor(f *testing.F) {
	f.Add("POST", "/a/../%6Cogin?x", "10.0.0.1")
	f.Add("head", "//team#%2e", strings.Repeat("x", 5000))
	f.Fuzz(func(t *testing.T, method, uri, value string) {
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
