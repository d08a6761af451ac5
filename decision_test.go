package rlserver

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/access"
	"github.com/rlserver/rlserver/proxy/httpapi"
	"github.com/rlserver/rlserver/tests/transports"
)

const testPolicies = `
policies:
  - {name: pages, endpoint: GET /page, limit: 3, window: 1d}
  - {name: region, scope: region, attr: {region: eu}, limit: 1, window: 1d}
  - {name: tokens, tier: llm, limit: 100, window: 365d, cost: tokens}
  - {name: streams, scope: streams, tier: llm, limit: 1, window: 1h, algo: concurrency}
  - {name: free, bucket: quota, tier: free, limit: 10, window: 12mo, algo: fixed-window}
  - {name: pro, bucket: quota, tier: pro, limit: 100, window: 12mo, algo: fixed-window}
`

// TestTransportsAgree runs one table through the Go API, the RESP listener, the JSON API and a
// redcon server. It does so on a standalone node, and on a gateway that forwards everything.
func TestTransportsAgree(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		type call func(s *Server, key string) (Decision, error)
		allow := func(l Limit, options ...Option) call {
			return func(s *Server, key string) (Decision, error) { return s.Allow(t.Context(), key, l, options...) }
		}
		check := func(r Request, options ...Option) call {
			return func(s *Server, key string) (Decision, error) {
				r.Client = key
				return s.Check(t.Context(), r, options...)
			}
		}
		held := map[string]*Reservation{} // reservations by the request ID in the test's command
		keep := func(id string, r *Reservation, err error) (Decision, error) {
			if err != nil {
				return Decision{}, err
			}
			held[id] = r
			return r.Decision, nil
		}
		reserve := func(id, suffix string, l Limit, estimate int64) call {
			return func(s *Server, key string) (Decision, error) {
				r, err := s.Reserve(t.Context(), key+suffix, l, estimate)
				return keep(id, r, err)
			}
		}
		reserveTokens := func(id string, tokens int64) call {
			return func(s *Server, key string) (Decision, error) {
				r, err := s.ReserveCheck(t.Context(), Request{Client: key, Tier: "llm"}, 1, AttrCost("tokens", tokens))
				return keep(id, r, err)
			}
		}
		settle := func(id string, cost int64, options ...Option) call {
			return func(*Server, string) (Decision, error) { return held[id].Settle(t.Context(), cost, options...) }
		}
		byKey := func(options ...Option) call {
			return func(s *Server, key string) (Decision, error) {
				return s.Check(t.Context(), Request{Client: "anonymous", Tier: "free", APIKey: "key-of-" + key}, options...)
			}
		}
		long, inEU := strings.Repeat("x", 513), Request{Endpoint: "GET /page", Attrs: map[string]string{"region": "eu"}}
		cases := []struct {
			command string
			call    call   // nil if the Go API has no such call
			want    string // the start of the reply
		}{
			{"RL.ALLOW %s 10 365d PEEK", allow(tenPerYear, Peek()), "1 10 9 0 3153600000"},
			{"RL.ALLOW %s 10 365d COST 9", allow(tenPerYear, Cost(9)), "1 10 1 0 "},
			{"RL.ALLOW %s 10 365d COST 11", allow(tenPerYear, Cost(11)), "0 10 1 -1 "},
			{"RL.ALLOW %s 10 365d COST 5 ATMOST", allow(tenPerYear, Cost(5), AtMost()), "1 10 0 0 "},
			{"RL.ALLOW %s 10 365d", allow(tenPerYear), "0 10 0 3153"},
			{"RL.REFUND %s 3", nil, "3 3"},
			{"RL.ALLOW %s 10 365d COST 0 ATMOST", allow(tenPerYear, Cost(0), AtMost()), "ERR ATMOST needs a COST"},
			{"RL.ALLOW %s 100001 1h ALGO sliding-log", allow(Limit{Units: 100001, Window: time.Hour, Algorithm: limit.SlidingLog}), "ERR limit must be at most 100000"},
			{"RL.ALLOW %s 1 1500us", allow(Limit{Units: 1, Window: 1500 * time.Microsecond}), "ERR window must be"},
			{"RL.CHECK %s", check(Request{}), "1 0 0 0 0"},
			{`RL.CHECK %s ENDPOINT "head https://example.com/page"`, check(Request{Endpoint: "head https://example.com/page"}), "1 3 2 0 28800000 pages"},
			{`RL.CHECK %s ENDPOINT "GET /page" ATTR region eu`, check(inEU), "1 1 0 0 86400000 region"},
			{`RL.CHECK %s ENDPOINT "GET /page" ATTR region eu`, check(inEU), "0 1 0 86"},
			{`RL.CHECK %s URI "HEAD //%%50age/?x=/../"`, check(Request{URI: "HEAD //%50age/?x=/../"}), "1 3 0 0 "},
			{"RL.REFUND %s 2 POLICY pages", nil, "2 2"},
			{"RL.REFUND %s 2 POLICY none", nil, `ERR no policy is named "none"`},
			{`RL.CHECK %s ENDPOINT "GET /page" ATTR region eu ATMOST`, check(inEU, AtMost()), "ERR ATMOST needs a single policy"},
			{"RL.CHECK %s TIER " + long, check(Request{Tier: long}), "ERR TIER must be 0 to 512 bytes, got 513"},
			{`RL.CHECK %s ATTR "" x`, check(Request{Attrs: map[string]string{"": "x"}}), "ERR the name of an ATTR must be 1 to 64 bytes"},
			{`RL.CHECK %s URI "" ADDRESS ""`, check(Request{}), "1 0 0 0 0"},
			{"RL.CHECK %s URI page", check(Request{URI: "page"}), `ERR URI must hold the visitor's path or URL, got "page"`},
			{"RL.CHECK %s URI /a ENDPOINT /a", check(Request{URI: "/a", Endpoint: "/a"}), "ERR URI and ENDPOINT cannot both be given"},
			{"RL.CHECK %s ADDRESS 10.0.0", check(Request{Address: "10.0.0"}), `ERR ADDRESS must be one IP address`},
			{
				"RL.CHECK %s ADDRESS ::1 ATTR address ::1", check(Request{Address: "::1", Attrs: map[string]string{"address": "::1"}}),
				`ERR ADDRESS and ATTR "address" cannot both be given`,
			},

			{"RL.ALLOW %s:r 10 365d COST 4 ID a", reserve("a", ":r", tenPerYear, 4), "1 10 6 0 "},
			{"RL.ALLOW %s:r 10 365d COST 7 ID b", reserve("b", ":r", tenPerYear, 7), "0 10 6 3153"},
			{"RL.ALLOW %s:r 10 365d COST 1 ID a END", settle("a", 1), "1 10 9 0 "},
			{"RL.ALLOW %s:r 10 365d COST 5 ID a END", settle("a", 5), "1 10 9 0 "},
			{"RL.ALLOW %s:r 10 365d COST 7 ID b", reserve("b", ":r", tenPerYear, 7), "1 10 2 0 "},
			{"RL.ALLOW %s:r 10 365d COST 19 ID b END", settle("b", 19), "1 10 0 0 6307"},
			{"RL.ALLOW %s:c 1 1h ALGO concurrency ID a", reserve("a", ":c", oneAtOnce, 1), "1 1 0 0 3600000"},
			{"RL.ALLOW %s:c 1 1h ALGO concurrency ID b", reserve("b", ":c", oneAtOnce, 1), "0 1 0 3"},
			{"RL.ALLOW %s:c 1 1h ALGO concurrency ID a END", settle("a", 1), "1 1 1 0 0"},
			{"RL.ALLOW %s 1 1h ALGO concurrency", allow(oneAtOnce), "ERR ID is required"},
			{"RL.ALLOW %s 1 1h 1 ALGO concurrency ID a", reserve("a", "", Limit{Units: 1, Window: time.Hour, Burst: 1, Algorithm: limit.Concurrency}, 1), "ERR burst must be left out"},
			{"RL.CHECK %s TIER llm ATTR tokens 40 ID a", reserveTokens("a", 40), "1 1 0 0 3600000 streams"},
			{"RL.CHECK %s TIER llm ATTR tokens 40 ID b", reserveTokens("b", 40), "0 1 0 3"},
			{"RL.CHECK %s TIER llm ATTR tokens 15 ID a END", settle("a", 1, AttrCost("tokens", 15)), "1 100 85 0 "},
			{"RL.CHECK %s TIER llm", check(Request{Tier: "llm"}), "ERR ID is required"},

			// The client NAME:acme has the tier pro, an API key and a grant of 5.
			{"RL.CHECK %s:acme", nil, "1 105 104 0 "},
			{"RL.REFUND anonymous 1 POLICY pro APIKEY key-of-%s", nil, "1 105"},
			{"RL.CHECK anonymous TIER free APIKEY key-of-%s COST 30", byKey(Cost(30)), "1 105 75 0 "},
			{"RL.USAGE anonymous APIKEY key-of-%s COST 3", nil, "policy pro limit 105 used 30 remaining 75 reset_ms "},
			{"RL.CHECK %s TIER pro APIKEY invented COST 30", check(Request{Tier: "pro", APIKey: "invented"}, Cost(30)), "1 100 70 0 "},
			{"RL.CHECK %s TIER free", check(Request{Tier: "free"}), "0 10 0 "},
			{"RL.USAGE %s TIER free", nil, "policy free limit 10 used 30 remaining 0 reset_ms "},
			{"RL.USAGE %s:new TIER free", nil, "policy free limit 10 used 0 remaining 10 reset_ms "},
			{"RL.USAGE %s END", nil, "ERR END needs an ID"},
		}

		standalone, member := startServer(t, Options{Addr: anyPort, HTTPAddr: anyPort}), startMember(t, "a", "--bootstrap-expect=1")
		for _, s := range []*Server{standalone, member} {
			noError(t, s.ApplyPolicies(t.Context(), strings.NewReader(testPolicies)))
			for _, transport := range []string{"json", "listener", "redcon", "go"} {
				key, err := policy.HashKey([]byte("key-of-" + transport))
				noError(t, err)
				_, err = s.SetRecord(t.Context(), policy.RecordChange{Name: transport + ":acme", Tier: new("pro"), AddKeys: []policy.KeyHash{key}})
				noError(t, err)
				_, _, err = s.Grant(t.Context(), transport+":acme", "pro", 5)
				noError(t, err)
			}
		}
		for mode, s := range map[string]*Server{"standalone": standalone, "gateway": startGateway(t, member)} {
			servertest.Eventually(t, "the last grant arrives", func() bool {
				usage, _ := s.Usage(t.Context(), Request{Client: "go:acme"})
				return len(usage) == 1 && usage[0].Granted == 5
			})
			module := transports.ServeRedcon(t, s.Handler(AccessDecide, nil))
			for _, c := range cases {
				replies := map[string]string{
					"JSON":     transports.JSON(t, s.HTTPAddr(), fmt.Sprintf(c.command, "json")),
					"listener": transports.RESP(t, s.Addr(), fmt.Sprintf(c.command, "listener")),
					"redcon":   transports.RESP(t, module, fmt.Sprintf(c.command, "redcon")),
				}
				if c.call != nil {
					replies["Go"] = asReply(c.call(s, "go"))
				}
				for transport, got := range replies {
					want := c.want
					if transport == "JSON" {
						want = inJSONWords(want)
					}
					if !strings.HasPrefix(got, want) {
						t.Errorf("%s, %s, %.60s: got %q, want %q", mode, transport, c.command, got, want)
					}
				}
			}
		}
	})
}

// asReply formats a result like the start of transports.RedisCLI's output.
func asReply(d Decision, err error) string {
	if errors.Is(err, ErrInvalid) {
		return "ERR " + err.Error()
	}
	if err != nil {
		return err.Error()
	}
	wait := d.Wait.Milliseconds()
	if d.Wait == Never {
		wait = -1
	}
	reply := fmt.Sprint(min(d.Granted, 1), d.Limit, d.Remaining, wait, d.Reset.Milliseconds())
	if d.Policy != nil {
		reply += " " + d.Policy.Name
	}
	return reply
}

type anyKey struct{}

func (anyKey) Name() string        { return "test" }
func (anyKey) Runs(string) bool    { return true }
func (anyKey) Reaches([]byte) bool { return true }

// serveHTTP serves the HTTP routes with engine until the test ends, and returns their address.
func serveHTTP(t *testing.T, engine *decide.Engine) string {
	t.Helper()
	server := httptest.NewServer(httpapi.New(httpapi.Config{
		Engine: engine, Log: slog.New(slog.DiscardHandler),
		Access: func(string, func() string) (access.User, error) { return anyKey{}, nil },
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// forwardAuth asks about a visitor's GET of path, and returns the status with the problem's detail.
func forwardAuth(t *testing.T, addr, path string) string {
	t.Helper()
	r, err := http.NewRequest(http.MethodGet, "http://"+addr+"/v1/forward-auth?client=address", nil)
	noError(t, err)
	r.Header = http.Header{"X-Forwarded-For": {"192.0.2.7"}, "X-Forwarded-Method": {"GET"}, "X-Forwarded-Uri": {path}}
	response, err := servertest.HTTPClient(t).Do(r)
	noError(t, err)
	defer response.Body.Close()
	var problem struct{ Detail string }
	_ = json.NewDecoder(response.Body).Decode(&problem) // an allowed request has no body
	return fmt.Sprint(response.StatusCode, " ", problem.Detail)
}

// inJSONWords returns the start of a RESP error with the names that the JSON API uses.
func inJSONWords(reply string) string {
	return strings.NewReplacer("ATMOST", "at_most", "COST", "cost", "TIER", "tier", "ID", "id", "END ", "end ",
		"URI", "uri", "ENDPOINT", "endpoint", "ADDRESS", "address", "and ATTR", "and attrs", "ATTR", "entry of attrs").Replace(reply)
}
