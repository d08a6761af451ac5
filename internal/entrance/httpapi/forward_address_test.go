package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestVisitorAddress(t *testing.T) {
	const (
		trusted  = "client=address&trusted=10.0.0.0/8,+2001:db8:f::1"
		inHeader = trusted + "&address=header:real-ip"
		byKey    = "client=header:Key"
		bad      = "400 X-Forwarded-For must hold the visitor's IP address, got "
		badReal  = "400 Real-Ip must hold the visitor's IP address, got "
		none     = "k [] invalid IP"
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
		{inHeader, "10.0.0.1", "Real-Ip: 192.0.2.8|Real-Ip: 192.0.2.7", "400 the header Real-Ip is sent more than once"},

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
		r := forwardRequest(c.query, visitor("GET", "/", append([]string{forwardedFor + ": " + c.forwarded}, headers...)...)...)
		var call call
		err := call.query.parse(c.query)
		if err == nil {
			err = call.describeVisitor(r)
		}
		about := &call.req.About
		got := fmt.Sprintf("%s %s %s", about.Client, about.Attrs, about.Address)
		if err != nil {
			got = fmt.Sprint(statusOf(err), " ", err)
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s from %q with %q:\n got %s\nwant %s", c.query, c.forwarded, c.headers, got, c.want)
		}
	}
}

func TestWarningWithoutAddress(t *testing.T) {
	for needs, want := range map[string]int{
		"per: address":                2,
		"attr: {address: 10.0.0.0/8}": 2,
		"per: address, mode: off":     0,
		"per: client":                 0,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := serverWith(t, "name: networks, limit: 100, window: 1h, "+needs)
			ask := func(from string) {
				w := s.do(forwardRequest("client=header:Key", visitor("GET", "/", "Key: k", forwardedFor+": "+from)...))
				if w.Code != http.StatusOK {
					t.Errorf("%s, from %s: got %s", needs, from, summary(w))
				}
			}
			for _, from := range []string{"192.0.2.7", "192.0.2.7", "unix:", "unix:", "unix:"} {
				ask(from)
				<-time.After(40 * time.Second) // on synctest's clock
			}
			if got := strings.Count(s.log.String(), "policy=networks"); got != want {
				t.Errorf("%s: got %d warnings, want %d:\n%s", needs, got, want, &s.log)
			}
		})
	}
}
