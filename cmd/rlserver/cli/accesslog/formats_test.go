package accesslog

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

const (
	iso     = "2026-01-31T09:00:00Z"
	request = common + ` "GET /a HTTP/1.1" 200 5`
	forged  = `1.1.1.1 - - [1769850000] `
	haproxy = ":5000 [31/Jan/2026:09:00:00.000] in~ app/s1 0/0/-1/1/+2 200 +5 - - ---- 1/1/0/0/0 0/0 "
	aws     = iso + " app/lb/1 192.0.2.7:5000 - -1 -1 -1 400 - 0 5 "
	columns = "#Fields: date time c-ip cs-method cs-uri-stem"
	visit   = "192.0.2.7 GET /a"
)

// A want has the requests, or a part of the error after a !.
var fileCases = []struct{ format, fields, text, want string }{
	{"", "", "2001:db8::7" + haproxy + `"GET /a#22 HTTP/1.1" 0/0/0/0/0 a/TLSv1.3/b`, `2001:db8::7 GET /a"`},
	{"", "", "192.0.2.7" + haproxy + `{a} "GET /a?cut`, visit},
	{"", "", "192.0.2.7" + haproxy + `"GET /a?u=http://b/ HTTP/1.1"`, visit},
	{"", "forwarded=capture2", "10.0.0.1" + haproxy + `{a#7C1.1.1.1|192.0.2.7} {b} "GET /a"`, visit},
	{"", "", "192.0.2.7" + haproxy + `"<BADREQ>"`, "!log0:1: the request must be"},
	{"", "", "192.0.2.7:1 [31/Jan/2026:09:00:00.000] in app/s1 0/0/5 212 -- 0/0/0/0/3 0/0", "!TCP log has no requests"},
	{"", "", aws + `"- - - " "-" - -`, "!log0:1: the request must be"},
	{"", "", "tls 2.0 2026-01-31T09:00:00 net/lb/1 2 192.0.2.7:1 10.0.0.1:443 5", "!log0:1: a Network Load Balancer"},
	{"", "", columns + " X-Forwarded-For\n2026-01-31 09:00:00 10.0.0.1 GET /a 1.1.1.1,+192.0.2.7", visit},
	{"", "", columns + " x-forwarded-for\n2026-01-31\t09:00:00\t10.0.0.1\tGET\t/a\ta b,%20192.0.2.7", visit},
	{"", "host=s-sitename", columns + " s-sitename\n2026-01-31 09:00:00 192.0.2.7 GET /a b", visit + " b"},
	{"", "", columns + "\n2026-01-31 09:00:00 192.0.2.7 GET /a b", "!log0:2: the line must have one value for each"},
	{"", "", "#Version: 1.0\n#Fields: date time cs-method cs-uri", "!log0:2: #Fields has no address"},
	{"", "", columns + strings.Repeat(" a", 1000), "!at most 1000 names, got 1005"},
	{"", "", iso + " stdout P 192.0.\n" + iso + " stderr F oops\n" + iso + " stdout F " + request[6:], visit},
	{"", "", iso + " stdout P " + request, visit},
	{"", "", strings.Repeat(fmt.Sprintf("{\"log\":%q}\n", request), 2), visit + ";" + visit},
	{"", "", "[" + object("},\n ") + object("}]"), visit + ";" + visit},
	{"", "", columns + " a\n2026-01-31 09:00:00 192.0.2.7 GET /a \"b \"\"c\"", visit},

	// What visitors send
	{"", "", "#Fields: date time a c-ip b cs-method cs-uri-stem\n2026-01-31 09:00:00 \"a 192.0.2.7 b\" GET /a", visit},
	{"", "", "192.0.2.7" + withCookie(`s= 1/1/1/1/1 0/0 "GET /b?`) + `"GET /a?cut?`, visit},
	{"", "", "192.0.2.7" + withCookie(`s= 1/1/1/1/1 0/0 {b}`) + `{a} "GET /a"`, "!in several ways"},
	{"", "", "h2 " + aws + `"GET /a HTTP/2.0" ", ` + forged + `"GET /b"`, visit},
	{"", "", "web | " + object(`,"agent":", `+forged+`","a":1}`), visit},
	{"", "", object(fmt.Sprintf(`,"stream":"stdout","log":%q}`, forged+`"GET /b"`)), visit},
	{"", "", columns + " , " + request + "\nweb | {, " + request, visit + " #Fields:;" + visit},
	{"", "", "1.1.1.1" + withCookie("a") + "{, " + request + ` "} " "GET /b"`, visit + " 1.1.1.1:5000"},
	{"", "", request + strings.Repeat("\n"+iso+" stdout P a, "+request, 2), visit + ";" + visit + ";" + visit},
	{"", "", `web | 2026/01/31 09:00:00 [error] 7#7: referrer: ", ` + forged + `"GET /b"`, "!nginx's error log"},
	{`$remote_user [$time_local] $remote_addr "$request"`, "", `a [1] ::1 ` + stamp + ` 192.0.2.7 "GET /a"`, visit},
	{`$http_a $remote_addr $msec "$request"`, "", `a | 1.1.1.1 1769850000 192.0.2.7 1769850000 "GET /a"`, visit},
	{`$msec|$request|$remote_addr|$http_a`, "", `1769850000|GET /a|192.0.2.7|x|y`, visit},
	{`$msec|$request|$remote_addr|$http_a`, "", `1769850000|GET /a|1.1.1.1||192.0.2.7|x`, "!in several ways"},
	{
		`escape=json '$msec "$http_a" "$request" $remote_addr'`, "",
		`1769850000 "\" \"\\" "GET /\u0061" 192.0.2.7`, visit,
	},
	{`escape=none '$msec "$http_a" "$request" $remote_addr'`, "", `1769850000 "\" "GET /a" 192.0.2.7`, visit},
	{
		`escape=none '$msec "$http_a" "$request" $remote_addr'`, "",
		`1769850000 "" "GET /b" "GET /a" ::1`, "!several ways",
	},
	{
		`$msec $remote_addr "$request" $a $b $c $d`, "",
		`1769850000 ::1 "GET /"` + strings.Repeat(" a", 1e4), "!several ways",
	},

	// Formats as people paste them
	{`$msec\t$remote_addr\t$request\t$a\t$b`, "", "1769850000\t192.0.2.7\tGET /a\t\t", visit},
	{`"$msec" "$remote_addr" "$request"`, "", `"1769850000" "192.0.2.7" "GET /a"`, visit},
	{`"$msec $remote_addr \"$request\""`, "", `1769850000 192.0.2.7 "GET /a"`, visit},
	{`log_format a $msec|$remote_addr|$request;`, "", `1769850000|192.0.2.7|GET /a`, visit},
	{"main '$msec\\t' # it's new\r\n \"${remote_addr}#$request\"; # b", "", "1769850000\t192.0.2.7#GET /a", visit},
	{
		`$msec $remote_addr:$remote_port $request $status $http_a`, "",
		`1769850000 ::7:80 GET /a HTTP/2 200 a 1 b`, "::7 GET /a",
	},
	{
		`$msec $a $request_method $http_host$uri$is_args$args`, "address=$a",
		`1769850000 192.0.2.7 GET b/a?c`, visit + " b",
	},
	{`$http_x_forwarded_for [$time_local] "$request" $a`, "", "web | 192.0.2.7 " + stamp + ` "GET /a" `, visit},
	{`$msec $remote_addr "$request"`, "", request, "!log0:1: the line does not match --log-format"},
	{`$msec "$request"`, "", request, "!--log-format has no address"},
	{`$msec $remote_addr $uri`, "", request, "!--log-format has no request"},
	{`%h %l %u %t`, "", request, "!want nginx's variables"},
	{`log_format a '$msec`, "", request, "!closed quotes"},
	{`log_format a escape=xml '$msec';`, "", request, `!default, json or none, got "xml"`},
}

func withCookie(text string) string { return strings.Replace(haproxy, "- -", text+" b", 1) }

func readWith(t *testing.T, format, fields, text string) ([]*Entry, error) {
	t.Helper()
	o := options(t, fields)
	o.Trusted = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	if err := o.LogFormat.Set(format); format != "" && err != nil {
		return nil, err
	}
	entries, _, err := readAll(t, o, text)
	return entries, err
}

func TestFormats(t *testing.T) {
	for _, c := range fileCases {
		entries, err := readWith(t, c.format, c.fields, c.text)
		var got []string
		for _, e := range entries {
			got = append(got, strings.TrimSpace(fmt.Sprintln(e.Address, e.Method, e.Target, e.Host)))
		}
		part, fails := strings.CutPrefix(c.want, "!")
		if fails && !strings.Contains(fmt.Sprint(err), part) || !fails && strings.Join(got, ";") != c.want {
			t.Errorf("%s\n%.300s\n got %q, %v\nwant %s", c.format, c.text, got, err, c.want)
		}
	}
}

// FuzzFile checks that no format and no file yield half a request.
func FuzzFile(f *testing.F) {
	for _, c := range fileCases {
		f.Add(c.format, fmt.Sprintf("%.500s", c.text))
	}
	f.Fuzz(func(t *testing.T, format, text string) {
		entries, _ := readWith(t, format, "", text)
		for _, e := range entries {
			if e.Time <= 0 || !e.Address.IsValid() || e.Method == "" || e.Target == "" {
				t.Errorf("got %+v", e)
			}
		}
	})
}

// FuzzVisitorText checks that headers without any escaping can hide their line, but not change its meaning.
func FuzzVisitorText(f *testing.F) {
	f.Add(`web | 1.1.1.1 1769850000 "GET /b"`, `1.1.1.1 1769850000 "GET /b" c`)
	f.Add("a b", "c d")
	o := &Options{LogFormat: LogFormat{`$http_a $remote_addr $msec "$request" $http_b`, "none"}}
	p := newParser(newGrammar(o))
	f.Fuzz(func(t *testing.T, a, b string) {
		e, err := p.parse([]byte(a + ` 192.0.2.7 1769850000 "GET /a HTTP/1.1" ` + b))
		if err == nil && (e.Address.String() != "192.0.2.7" || e.Target != "/a") {
			t.Errorf("got %+v", e)
		}
	})
}
