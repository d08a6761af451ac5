package accesslog

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"
)

const (
	stamp  = "[31/Jan/2026:10:00:00 +0100]"
	common = "192.0.2.7 - - " + stamp
	envoy  = `[2026-01-31T09:00:00.000Z] "GET /a HTTP/1.1" 200 - 0 5 1 1 `
	plain  = "09:00:00 192.0.2.7 GET /a"
)

func object(more string) string {
	return `{"time":"2026-01-31T09:00:00Z","remote_addr":"192.0.2.7","request":"GET /a HTTP/1.1"` + more
}

// A want that begins with ! is a part of the error. tests/proxies reads what real proxies write.
var lineCases = []struct{ line, fields, want string }{
	{common + ` "GET /a HTTP/1.0" 200 5`, "", plain},
	{common + ` "GET /a" 200 5`, "", plain},
	{common + ` "GET /a HTTP/1.1" 200 5 "-" "Mozilla/5.0 (cut`, "", plain},
	{common + ` "GET /a HTTP/1.1" 200 5 "-" "-" "198.51.100.1"`, "", plain},
	{common + ` "GET /a\x22\xC3\xA9\"\\ b HTTP/1.1" 200 5`, "", plain + `"é"\ b`},
	{"192.0.2.7 - a [01/Jan/2000:00:00:00 +0000] \\x22 " + stamp + ` "GET /a HTTP/1.1"`, "", plain},
	{"shop.example:443 " + common + ` "GET /a HTTP/1.1" 200 5`, "", plain + " shop.example:443"},
	{"::ffff:" + common + ` "GET /a HTTP/1.1" 200 5`, "", plain},
	{"10.0.0.1 - - " + stamp + ` "GET /a HTTP/1.1" 200 5 "-" "a \"b\"" "1.1.1.1, 192.0.2.7, 10.0.0.2"`, "", plain},
	{"10.0.0.1 - - " + stamp + ` "GET /a HTTP/1.1" 200 5 "-" "1.1.1.1"`, "", "09:00:00 10.0.0.1 GET /a"},
	{"10.0.0.1 - - " + stamp + ` "GET /a HTTP/1.1" 200 5 "-" "-" "unknown"`, "", `!forwarded address`},
	{common + ` "GET /a`, "", "!ends within its request"},
	{common + ` "-" 408 0`, "", `!the request must be a method and a path, got "-"`},
	{common + ` "\x16\x03\x01" 400 0`, "", `!got "\x16\x03\x01"`},
	{"host.example - - " + stamp + ` "GET /a"`, "", `!the address must be an IP address, got "host.example"`},
	{`192.0.2.7 - - [31/Feb/2026:10:00:00 +0100] "GET /a"`, "", `!the time must be`},
	{`192.0.2.7 - - [31/Jan/9999:10:00:00 +0100] "GET /a"`, "", `!from 1990 to 2200`},
	{"hello", "", "!no known format"},

	{envoy + `"1.1.1.1,192.0.2.7" "a" "b" "id" "shop" "10.0.0.9:80"`, "", plain + " shop"},
	{envoy + `"-" 0 5 "192.0.2.7, 10.0.0.1" "curl" "id" "shop" "10.0.0.9:80" outbound|80`, "", plain + " shop"},
	{envoy + `"192.0.2.7" "cur`, "", plain},
	{envoy + `"192.0.2.7"`, "", plain},
	{envoy + `"192.0.2.7`, "", "!no X-Forwarded-For"},
	{envoy + `"-" "1.1.1.1" "id" "shop" "-"`, "", "!use_remote_address"},

	{object(`}`), "", plain},
	{object(`,"agent":"cut`), "", plain},
	{object(`,"uri":"/index.php","x_forwarded_for":"1.1.1.1","host":null}`), "", plain},
	{object(`,"msec":"1769850000.123"}`), "", "09:00:00.123 192.0.2.7 GET /a"},
	{object(`,"ts":1769850000123}`), "", "09:00:00.123 192.0.2.7 GET /a"},
	{object(`,"ts":1769850000123456000}`), "", "09:00:00.123456 192.0.2.7 GET /a"},
	{object(`,"ts":"2026-01-31T10:00:00.5+0100"}`), "", "09:00:00.5 192.0.2.7 GET /a"},
	{object(`,"ts":"NaN"}`), "", "!the time must be"},
	{object(`,"u":"/a\x22\\x41"}`), "uri=u", plain + `"\x41`},
	{object(`,"h":{"X-Key":["k"],"n":7},"a.b":"pro"}`), "api_key=H.x-key attr.n=h.n tier=a.b", plain + "  &{ k pro [7]}"},
	{object(`,"h":["REDACTED"]}`), "api_key=h", plain},
	{object(`,"a":"unix:","u":"ada"}`), "address=a client=u", "09:00:00 invalid IP GET /a  &{ada   []}"},
	{caddy("10.0.0.1", "192.0.2.7", `"1.1.1.1"`), "address=request.client_ip", plain},
	{object(`}`), "address=a", "!the line has no address"},
	{object(`,"logger":"http.log.error.log0"}`), "", "!another of Caddy's logs"},
	{`{"ts":1769850000,"x-forwarded-for":"1.1.1.1, 192.0.2.7","method":"GET","request":"/a"}`, "", plain},
	{`{"ts":1769850000,"ip":"192.0.2.7","request":"GET /a`, "", "!not a whole JSON object"},
}

// visitorCases have the visitor of a line without --trusted, and with 10.0.0.0/8.
var visitorCases = []struct{ line, plain, trusted string }{
	{from("2001:db8:1::7 10.0.0.1"), "2001:db8:1::7", "2001:db8:1::7"},
	{from("192.0.2.7 10.0.0.1"), "192.0.2.7", "192.0.2.7"},
	{from("::ffff:192.0.2.7 10.0.0.1"), "192.0.2.7", "192.0.2.7"},
	{from("1.1.1.1 192.0.2.7"), "1.1.1.1", "192.0.2.7"},
	{from("192.0.2.7 10.0.0.1") + ` "-" "-" "0.003"`, "192.0.2.7", "192.0.2.7"},
	{from("- 192.0.2.7"), "192.0.2.7", "192.0.2.7"},
	{from("192.0.2.7 -"), "192.0.2.7", "192.0.2.7"},
	{from("192.0.2.7 (1.1.1.1, 2.2.2.2)"), "192.0.2.7", "192.0.2.7"},
	{from("192.0.2.7, 10.0.0.2"), "10.0.0.2", "192.0.2.7"},
	{from("192.0.2.7,10.0.0.2"), "10.0.0.2", "192.0.2.7"},
	{from("1.1.1.1, 2001:db8::7, 10.0.0.2 10.0.0.1"), "10.0.0.2", "2001:db8::7"},
	{from("1.1.1.1 [made up], unknown, 192.0.2.7"), "192.0.2.7", "192.0.2.7"},
	{from("192.0.2.7:50000, 10.0.0.2"), "10.0.0.2", "192.0.2.7"},
	{from("shop.example 192.0.2.7"), "192.0.2.7 shop.example", "192.0.2.7 shop.example"},
	{from("_ 2001:db8::7"), "2001:db8::7 _", "2001:db8::7 _"},
	{from("127.0.1.1:80 192.0.2.7"), "192.0.2.7 127.0.1.1:80", "192.0.2.7 127.0.1.1:80"},
	{from("[::1]:80 192.0.2.7"), "192.0.2.7 [::1]:80", "192.0.2.7 [::1]:80"},
	{from("shop:443 192.0.2.7, 10.0.0.2 10.0.0.1"), "10.0.0.2 shop:443", "192.0.2.7 shop:443"},
	{from("192.0.2.7 - user, 1.1.1.1"), "192.0.2.7", "192.0.2.7"},
	{"192.0.2.7 ident user " + stamp + ` "GET /a"`, "192.0.2.7", "192.0.2.7"},

	{caddy("10.0.0.1", "1.1.1.1", `"1.1.1.1, 192.0.2.7"`), "1.1.1.1", "192.0.2.7"},
	{caddy("10.0.0.1", "1.1.1.1", `"1.1.1.1","192.0.2.7, 10.0.0.2"`), "1.1.1.1", "192.0.2.7"},
	{caddy("192.0.2.7", "1.1.1.1", `"1.1.1.1"`), "1.1.1.1", "192.0.2.7"},
	{caddy("10.0.0.1", "10.0.0.1", `"192.0.2.7"`), "10.0.0.1", "192.0.2.7"},
	{caddy("10.0.0.1", "192.0.2.7", ""), "192.0.2.7", "192.0.2.7"},
	{object(`,"ClientAddr":"10.0.0.1:5000","ClientHost":"1.1.1.1, 192.0.2.7"}`), "192.0.2.7", "192.0.2.7"},
	{object(`,"ClientAddr":"192.0.2.7:5000","ClientHost":"1.1.1.1"}`), "1.1.1.1", "192.0.2.7"},
}

func from(start string) string { return start + " - - " + stamp + ` "GET /a HTTP/1.1" 200 5` }

func caddy(remoteIP, clientIP, forwarded string) string {
	return fmt.Sprintf(`{"ts":1769850000,"request":{"remote_ip":%q,"client_ip":%q,"method":"GET","uri":"/a",`+
		`"headers":{"X-Forwarded-For":[%s]}}}`, remoteIP, clientIP, forwarded)
}

func TestVisitors(t *testing.T) {
	visitor := func(line string, trusted ...netip.Prefix) string {
		e, err := newParser(newGrammar(&Options{Trusted: trusted})).parse([]byte(line))
		if err != nil {
			return err.Error()
		}
		return strings.TrimSpace(e.Address.String() + " " + e.Host)
	}
	for _, c := range visitorCases {
		plain, trusted := visitor(c.line), visitor(c.line, netip.MustParsePrefix("10.0.0.0/8"))
		if plain != c.plain || trusted != c.trusted {
			t.Errorf("%s:\n got %q, and with --trusted %q\nwant %q and %q", c.line, plain, trusted, c.plain, c.trusted)
		}
	}
}

func options(tb testing.TB, fields string) *Options {
	tb.Helper()
	o := &Options{}
	for field := range strings.FieldsSeq(fields) {
		if err := o.Fields.Set(field); err != nil {
			tb.Fatal(err)
		}
	}
	return o
}

func TestLines(t *testing.T) {
	for _, c := range lineCases {
		o := options(t, c.fields)
		o.Trusted = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
		e, err := newParser(newGrammar(o)).parse([]byte(c.line))
		if part, fails := strings.CutPrefix(c.want, "!"); fails || err != nil {
			if !fails || !strings.Contains(fmt.Sprint(err), part) {
				t.Errorf("%s: got the error %v, want %s", c.line, err, c.want)
			}
			continue
		}
		at := time.Unix(0, e.Time).UTC().Format("15:04:05.999999999")
		got := fmt.Sprintln(at, e.Address, e.Method, e.Target, e.Host, e.Named)
		if got = strings.TrimSpace(strings.TrimSuffix(got, "<nil>\n")); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.line, got, c.want)
		}
	}
}

// FuzzLine checks that no line yields half a request, or affects the next line.
func FuzzLine(f *testing.F) {
	for _, c := range lineCases {
		f.Add(c.line)
	}
	for _, c := range visitorCases {
		f.Add(c.line)
	}
	p := newParser(newGrammar(&Options{Trusted: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}))
	want, _ := p.parse([]byte(object("}")))
	f.Fuzz(func(t *testing.T, line string) {
		e, err := p.parse([]byte(line + " "))
		if err == nil && (e.Time <= 0 || !e.Address.IsValid() || e.Method == "" || e.Target == "") {
			t.Errorf("got %+v", e)
		}
		if next, err := p.parse([]byte(object("}"))); err != nil || *next != *want {
			t.Errorf("the next line is %+v, %v", next, err)
		}
	})
}

func BenchmarkLine(b *testing.B) {
	const agent = `"Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0 Safari/537.36"`
	const combined = common + ` "GET /api/items/7?page=2 HTTP/1.1" 200 512 "https://shop.example/" ` + agent
	for name, text := range map[string]string{
		"combined": combined,
		"envoy":    envoy + `"192.0.2.7" ` + agent + ` "id" "shop" "10.0.0.9:80"`,
		"json":     object(`,"agent":` + agent + "}"),
		"wrapped":  "2026-01-31T09:00:00.123456789Z " + combined,
	} {
		b.Run(name, func(b *testing.B) {
			p, line := newParser(newGrammar(&Options{})), []byte(text)
			for b.Loop() {
				if _, err := p.parse(line); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
