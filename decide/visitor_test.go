package decide_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

func TestURI(t *testing.T) {
	long := strings.Repeat("x", 2047)
	for uri, want := range map[string]string{
		"POST /Login/?next=//x/../y":  "POST /Login/",
		"head https://example.com/a":  "GET /a",
		"https://example.com":         "/",
		"/%6Cogin":                    "/login",
		"/a b":                        "/a b",
		"http://example.com/a b":      "/a b",
		"OPTIONS *":                   "OPTIONS *",
		"/" + long + "?" + long:       "/" + long,
		"GET /health?a#b":             "GET /health",
		"GET //health":                "GET /health (unclean)",
		"http://example.com//health":  "/health (unclean)",
		"/x/../health":                "/health (unclean)",
		"/./health":                   "/health (unclean)",
		"/health#/../admin":           "/health (unclean)",
		"GET":                         `URI must hold the visitor's path or URL, got "GET"`,
		" /a":                         `URI must hold the visitor's path or URL, got " /a"`,
		"GET /a%zz":                   `URI has a bad escape in "a%zz"`,
		"/a/..;/login":                `URI has an ambiguous dot segment in "..;"`,
		"/x" + long + "?" + long[:10]: "URI: the method and the path must be at most 2048 bytes, got 2049",
	} {
		r := decide.Request{URI: []byte(uri)}
		err := r.ApplyVisitor()
		got := string(r.About.Endpoint)
		if r.About.UncleanPath {
			got += " (unclean)"
		}
		if errors.Is(err, decide.ErrInvalid) {
			got = err.Error()
		}
		if got != want || r.About.LoosePath != (err == nil) {
			t.Errorf("%.60s: got %.100s (loose: %t), want %.100s", uri, got, r.About.LoosePath, want)
		}
	}
}

func TestAddress(t *testing.T) {
	const v4, v6 = " [{address 192.0.2.7}] 192.0.2.7", " [{address 2001:db8::/64}] 2001:db8::7"
	for _, c := range []struct{ client, address, want string }{
		{"alice", "192.0.2.7", "alice" + v4},
		{"192.0.2.7:4711", "::ffff:192.0.2.7", "192.0.2.7" + v4},
		{"64:ff9b::c000:207", "192.0.2.7:80", "192.0.2.7" + v4},
		{"192.0.2.7:_hidden", "192.0.2.7:_hidden", "192.0.2.7" + v4},
		{"192.0.2.7:alice", "192.0.2.7", "192.0.2.7:alice" + v4},
		{"192.0.2.8", "192.0.2.7", "192.0.2.8" + v4},
		{"2001:db8::7", "2001:db8::7", "2001:db8::/64" + v6},
		{"[2001:DB8:0::7%eth0]:80", "2001:db8::7", "2001:db8::/64" + v6},
		{"2001:db8::8", "2001:db8::7", "2001:db8::8" + v6},
	} {
		r := decide.Request{About: policy.Request{Client: []byte(c.client)}, Address: []byte(c.address)}
		err := r.ApplyVisitor()
		if got := fmt.Sprintf("%s %s %s", r.About.Client, r.About.Attrs, r.About.Address); got != c.want || err != nil {
			t.Errorf("%s from %s: got %s, %v; want %s", c.client, c.address, got, err, c.want)
		}
	}
}

func TestAddressCountsAsAnAttribute(t *testing.T) {
	for others, want := range map[int]string{15: "<nil>", 16: "ADDRESS is an attribute, so at most 15 others may be given"} {
		r := decide.Request{About: policy.Request{Attrs: make([]policy.RequestAttr, others)}, Address: []byte("::1")}
		if got := fmt.Sprint(r.ApplyVisitor()); got != want {
			t.Errorf("with %d others: got %s, want %s", others, got, want)
		}
	}
}

// TestAddressOnEveryNode checks that all nodes find the bucket of a client that ADDRESS replaces,
// although the client as it was sent has another slot.
func TestAddressOnEveryNode(t *testing.T) {
	cluster := memcluster.New(t, memcluster.Options{Members: 3, Clock: &memcluster.ManualClock{}})
	cluster.Nodes[0].MustSend("RL.POLICY.SET all LIMIT 10 WINDOW 23h")
	for i, node := range cluster.Nodes {
		for _, c := range []struct{ command, want string }{
			{"RL.CHECK %s ADDRESS %[1]s COST 4", "[1 10 6 "},
			{"RL.REFUND %s 1 POLICY all ADDRESS %[1]s", "[1 7]"},
			{"RL.INSPECT %s POLICY all ADDRESS %[1]s", `"remaining" 7`},
			{"RL.RESET %s POLICY * ADDRESS %[1]s", "1"},
		} {
			command := fmt.Sprintf(c.command, fmt.Sprint("2001:db8::", i+1))
			if got := node.Send(command); !strings.Contains(got, c.want) || strings.Contains(got, "error") {
				t.Errorf("node %d, %s: got %s, want %s", i, command, got, c.want)
			}
		}
	}
}

// FuzzVisitor checks that an accepted URI gives an endpoint that the engine leaves as it is, and that
// a client is replaced only by the key of its own address.
func FuzzVisitor(f *testing.F) {
	f.Add("head //a/../%6Cogin?x", "[::1]:80", "::1")
	f.Add("http://a/b c", "192.0.2.7", "192.0.2.7:a")
	f.Fuzz(func(t *testing.T, uri, visitor, client string) {
		r := decide.Request{About: policy.Request{Client: []byte(client)}, URI: []byte(uri), Address: []byte(visitor)}
		if err := r.ApplyVisitor(); err != nil {
			if !errors.Is(err, decide.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}
		if again := policy.RequestEndpoint(r.About.Endpoint); string(again) != string(r.About.Endpoint) {
			t.Errorf("the endpoint %q becomes %q", r.About.Endpoint, again)
		}
		addr, _ := address.Parse(client)
		if got := string(r.About.Client); got != client && (addr != r.About.Address || got != address.Key(addr)) {
			t.Errorf("the client becomes %q", got)
		}
	})
}
