package rlserver

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/transports"
)

// operation is one row of TestEntrancesAgree. Each entrance that has it must give the wanted outcome.
type operation struct {
	name     string
	charge   []string                             // commands before the operation, which all nodes have seen
	write    string                               // a command to the leader, which the follower has not seen yet
	user     string                               // "team" has the key pattern team:*, which the embedded server cannot have
	resp     string                               // empty if RESP has no such command
	http     string                               // method, path, If-Match in brackets, body
	embedded func(context.Context, *Server) error // nil sends resp to Server.Handler

	outcome
	promised map[string]outcome // replaces the outcome of an entrance, as a release has promised
}

// outcome is what an operation has done. In the table, reply and state are regular expressions.
type outcome struct {
	refused bool
	reply   string
	state   string   // the reply to the command before " => "
	log     []string // the warnings and the audit line, without entrance, user and address
}

func operations() []operation {
	const month = " LIMIT 10 WINDOW 1mo ALGO fixed-window"
	const invalid = ` err="the request is invalid" audit=true`
	setPolicy := func(p policy.Policy) func(context.Context, *Server) error {
		return func(ctx context.Context, s *Server) error { return second(s.SetPolicy(ctx, p)) }
	}
	setRecord := func(c policy.RecordChange) func(context.Context, *Server) error {
		return func(ctx context.Context, s *Server) error { return second(s.SetRecord(ctx, c)) }
	}
	grant := func(name string) func(context.Context, *Server) error {
		return func(ctx context.Context, s *Server) error {
			_, _, err := s.Grant(ctx, "c", name, 5)
			return err
		}
	}
	apply := func(file string) func(context.Context, *Server) error {
		return func(ctx context.Context, s *Server) error { return s.ApplyPolicies(ctx, strings.NewReader(file)) }
	}
	deletePolicy := func(ctx context.Context, s *Server) error { return second(s.DeletePolicy(ctx, "p")) }
	deleteRecord := func(ctx context.Context, s *Server) error { return second(s.DeleteRecord(ctx, "c")) }
	missingPolicy := []string{`failed action="delete policy" policy=p err="no policy is named \\"p\\"" audit=true`}
	missingRecord := []string{`failed action="delete client" err="this client has no record" audit=true`}
	const file = `{"policies": [{"name": "p", "limit": 5, "window": "1s"}]}`

	return []operation{{
		name: "set a policy that conflicts with a new one", write: "RL.POLICY.SET q LIMIT 9 WINDOW 1s PRIORITY 1",
		resp: "RL.POLICY.SET p LIMIT 5 WINDOW 1s", http: `PUT /v1/policies/p {"limit": 5, "window": "1s"}`,
		embedded: setPolicy(policy.Policy{Name: "p", Limit: 5, Window: 1e9}),
		outcome: outcome{state: "RL.POLICY.GET p => limit 5", log: []string{
			`"a policy may not work as intended" policy=p warning=.*q.*`, `made action="set policy" policy=p audit=true`,
		}},
	}, {
		name: "set a policy whose obstacle was just deleted", charge: []string{"RL.POLICY.SET q BUCKET b" + month},
		write: "RL.POLICY.DEL q",
		resp:  "RL.POLICY.SET p LIMIT 5 WINDOW 1s BUCKET b", http: `PUT /v1/policies/p {"limit": 5, "window": "1s", "bucket": "b"}`,
		embedded: setPolicy(policy.Policy{Name: "p", Limit: 5, Window: 1e9, Bucket: "b"}),
		outcome:  outcome{state: "RL.POLICY.GET p => bucket b", log: []string{`made action="set policy" policy=p audit=true`}},
	}, {
		name: "set an invalid policy",
		resp: "RL.POLICY.SET p LIMIT 5", http: `PUT /v1/policies/p {"limit": 5}`,
		embedded: setPolicy(policy.Policy{Name: "p", Limit: 5}),
		outcome:  outcome{true, "(?i)window", "RL.POLICY.GET p => ^$", []string{`failed action="set policy" policy=p` + invalid}},
	}, {
		name: "key patterns do not restrict policies", user: "team",
		resp: "RL.POLICY.SET p LIMIT 5 WINDOW 1s", http: `PUT /v1/policies/p {"limit": 5, "window": "1s"}`,
		outcome: outcome{state: "RL.POLICY.GET p => limit 5", log: []string{`made action="set policy" policy=p audit=true`}},
	}, {
		name: "delete a new policy", write: "RL.POLICY.SET p" + month,
		resp: "RL.POLICY.DEL p", http: "DELETE /v1/policies/p", embedded: deletePolicy,
		outcome: outcome{state: "RL.POLICY.GET p => ^$", log: []string{`made action="delete policy" policy=p audit=true`}},
	}, {
		name: "delete another version of a policy", write: "RL.POLICY.SET p" + month,
		resp: "RL.POLICY.DEL p IFVERSION 1", http: "DELETE /v1/policies/p [1]",
		outcome: outcome{true, "IFVERSION is 1, but the policy has version", "RL.POLICY.GET p => limit 10", []string{
			`failed action="delete policy" policy=p err="IFVERSION is 1.*" audit=true`,
		}},
	}, {
		name: "delete a missing policy",
		resp: "RL.POLICY.DEL p", http: "DELETE /v1/policies/p", embedded: deletePolicy,
		outcome:  outcome{log: missingPolicy},
		promised: map[string]outcome{"http": {refused: true, reply: "404", log: missingPolicy}},
	}, {
		name: "apply a file over a new policy", write: "RL.POLICY.SET q" + month,
		http: "PUT /v1/policies " + file, embedded: apply(file),
		outcome: outcome{state: `RL.POLICY.LIST => ^0 name p limit 5 window 1s version \d+$`, log: []string{
			`made action="apply policies" changes=2 added=p deleted=q audit=true`,
		}},
	}, {
		name: "apply an invalid file", write: "RL.POLICY.SET q" + month,
		http: "PUT /v1/policies policies: 7", embedded: apply("policies: 7"),
		outcome: outcome{true, "line 1", "RL.POLICY.GET q => limit 10", []string{`failed action="apply policies"` + invalid}},
	}, {
		name: "misspell a new tier", write: "RL.POLICY.SET p TIER premium" + month,
		resp: "RL.CLIENT.SET c TIER premiumm", http: `PATCH /v1/clients/c {"tier": "premiumm"}`,
		embedded: setRecord(policy.RecordChange{Name: "c", Tier: new("premiumm")}),
		outcome: outcome{state: "RL.CLIENT.GET c => tier premiumm", log: []string{
			`"a client's record may not work as intended" warning=.*premium.*`, `made action="change client" client=c audit=true`,
		}},
	}, {
		name: "change another team's record", user: "team",
		resp: "RL.CLIENT.SET c TIER pro", http: `PATCH /v1/clients/c {"tier": "pro"}`,
		outcome: outcome{true, "NOPERM|403", "RL.CLIENT.GET c => ^$", []string{
			`failed action="change client" err="the key patterns of this user do not allow this client's name" audit=true`,
		}},
	}, {
		name: "delete a new record", write: "RL.CLIENT.SET c",
		resp: "RL.CLIENT.DEL c", http: "DELETE /v1/clients/c", embedded: deleteRecord,
		outcome: outcome{state: "RL.CLIENT.GET c => ^$", log: []string{`made action="delete client" client=c audit=true`}},
	}, {
		name: "delete another version of a record", write: "RL.CLIENT.SET c",
		resp: "RL.CLIENT.DEL c IFVERSION 1", http: "DELETE /v1/clients/c [1]",
		embedded: setRecord(policy.RecordChange{Name: "c", Delete: true, IfVersion: new(uint64(1))}),
		outcome: outcome{true, "IFVERSION is 1, but the record has version", "RL.CLIENT.GET c => name c", []string{
			`failed action="delete client" client=c err="IFVERSION is 1.*" audit=true`,
		}},
	}, {
		name: "delete a missing record",
		resp: "RL.CLIENT.DEL c", http: "DELETE /v1/clients/c", embedded: deleteRecord,
		outcome:  outcome{log: missingRecord},
		promised: map[string]outcome{"http": {refused: true, reply: "404", log: missingRecord}},
	}, {
		name: "grant until a new billing date", charge: []string{"RL.POLICY.SET p BUCKET p" + month},
		write: "RL.CLIENT.SET c ANCHOR 1999-01-15",
		resp:  "RL.GRANT c 5 POLICY p", http: `PUT /v1/clients/c/grants/p {"units": 5}`, embedded: grant("p"),
		outcome: outcome{
			state: "RL.CLIENT.GET c => units 5 end_ms 947894400000", // simulated time starts with the year 2000
			log:   []string{`made action=grant client=c bucket=p units=5 audit=true`},
		},
	}, {
		name: "grant in a new policy, to a misspelled client", charge: []string{"RL.CLIENT.SET d"},
		write: "RL.POLICY.SET p BUCKET p" + month,
		resp:  "RL.GRANT c 5 POLICY p", http: `PUT /v1/clients/c/grants/p {"units": 5}`, embedded: grant("p"),
		outcome: outcome{state: "RL.CHECK c PEEK => ^1 15 ", log: []string{
			`"a policy may not work as intended" policy=p warning=.*record.*`, `made action=grant client=c bucket=p units=5 audit=true`,
		}},
	}, {
		name: "grant in an unknown policy",
		resp: "RL.GRANT c 5 POLICY x", http: `PUT /v1/clients/c/grants/x {"units": 5}`, embedded: grant("x"),
		outcome: outcome{refused: true, reply: `"x\\?"`, log: []string{"failed action=grant" + invalid}},
	}, {
		name: "top of a new policy", write: "RL.POLICY.SET p" + month,
		resp: "RL.TOP POLICY p", http: "GET /v1/top?policy=p",
	}, {
		name: "top of an unknown policy", resp: "RL.TOP POLICY p", http: "GET /v1/top?policy=p",
		outcome: outcome{refused: true, reply: "no policy"},
	}, {
		name: "top follows key patterns", user: "team",
		charge: []string{"RL.POLICY.SET t" + month, "RL.CHECK zed", "RL.CHECK zed", "RL.CHECK team:a"},
		resp:   "RL.TOP ASKED POLICY t", http: "GET /v1/top?policy=t&by=asked",
		outcome: outcome{reply: "^[^z]*team:a[^z]*$"},
	}, {
		name: "reset through a new policy", write: "RL.POLICY.SET p BUCKET r1 TIER pro" + month,
		charge: []string{"RL.POLICY.SET r1 BUCKET r1" + month, "RL.CHECK c COST 7"},
		resp:   "RL.RESET c POLICY p", http: "POST /v1/reset?client=c&policy=p {}",
		outcome: outcome{state: "RL.CHECK c PEEK => ^1 10 9 ", log: []string{
			`made action=reset client=c buckets=1 named="p c \(7 used\)" audit=true`,
		}},
	}, {
		name: "reset a bucket that all teams share", user: "team",
		charge: []string{"RL.POLICY.SET r2 PER -" + month, "RL.CHECK c COST 7"},
		resp:   "RL.RESET team:a POLICY r2", http: "POST /v1/reset?client=team:a&policy=r2 {}",
		outcome: outcome{true, "must be ~", "RL.CHECK c PEEK => ^1 10 2 ", []string{
			`failed action=reset err="the key patterns of your user must be ~.*" audit=true`,
		}},
	}, {
		// RL.RESET with POLICY * leaves the key of RL.ALLOW alone. No entrance resets the quota.
		name: "reset a client",
		charge: []string{
			"RL.POLICY.SET r3 LIMIT 10 WINDOW 23h", "RL.POLICY.SET r4 SCOPE quota" + month,
			"RL.CHECK e COST 7", "RL.ALLOW e 9 23h COST 2",
		},
		resp: "RL.RESET e POLICY *", http: "POST /v1/reset?client=e {}",
		outcome: outcome{state: "EXISTS e => 1", log: []string{`made action=reset client=e buckets=1 named="r3 e \(7 used\)"`}},
		promised: map[string]outcome{"http": {state: "EXISTS e => 0", log: []string{
			`made action=reset client=e buckets=2 named="RL.ALLOW e \(2 used\), r3 e \(7 used\)" audit=true`,
		}}},
	}, {
		name: "reset a key's quota", charge: []string{"RL.ALLOW k 9 30d COST 2"},
		resp: "RL.RESET k", http: "POST /v1/reset?key=k {}",
		outcome: outcome{state: "EXISTS k => 0", log: []string{`made action=reset key=k buckets=1 named="RL.ALLOW k \(2 used\)" audit=true`}},
	}, {
		// Applications send this command at any rate, so its line may be summarized. The admin server's never is.
		name: "reset a key with a short window", charge: []string{"RL.ALLOW j 9 1h COST 2"},
		resp: "RL.RESET j", http: "POST /v1/reset?key=j {}",
		outcome: outcome{state: "EXISTS j => 0", log: []string{`made action=reset key=j buckets=1 named="RL.ALLOW j \(2 used\)"`}},
		promised: map[string]outcome{"http": {state: "EXISTS j => 0", log: []string{
			`made action=reset key=j buckets=1 named="RL.ALLOW j \(2 used\)" audit=true`,
		}}},
	}}
}

func second[T any](_ T, err error) error { return err }

// A follower learns of a change some time after the leader has confirmed it.
func TestEntrancesAgree(t *testing.T) {
	for _, entrance := range []string{"resp", "http", "embedded"} {
		t.Run(entrance, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				pair := startEntrances(t)
				for _, op := range operations() {
					if entrance == "resp" && op.resp == "" || entrance == "embedded" && op.user != "" {
						continue
					}
					pair.prepare(t, &op)
					refused, reply := pair.run(t, entrance, &op)
					want, ok := op.promised[entrance]
					if !ok {
						want = op.outcome
					}
					pair.expect(t, &op, refused, reply, want)
				}
				if !pair.lagged {
					t.Error("the follower always knew the write already")
				}
			})
		})
	}
}

// The keys are in both halves of the slots, so some are forwarded.
func TestDelIsInTheHistory(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		follower := startEntrances(t).follower
		for i, key := range []string{"a", "b"} {
			transports.RESP(t, follower.Addr(), fmt.Sprintf("RL.ALLOW %s 9 30d COST %d", key, i+1))
		}
		if got := transports.RESP(t, follower.Addr(), "DEL a b unused"); got != "2" {
			t.Errorf("DEL: got %s, want 2", got)
		}
		_, listed := servertest.HTTPGet(t, "http://"+follower.AdminAddr()+"/v1/history", "", "")
		for _, want := range []string{"bucket a  units erased: 1", "bucket b  units erased: 2"} {
			if !strings.Contains(listed, want) {
				t.Errorf("the history lacks %q: %s", want, listed)
			}
		}
	})
}

type entrances struct {
	leader, follower *Server
	handler          string // address of the follower's redcon handler
	lagged           bool   // an operation has begun before the follower knew the write

	mu  sync.Mutex
	log []string // the follower's warnings
}

func (e *entrances) Write(line []byte) (int, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, text, _ := strings.Cut(strings.TrimSpace(string(line)), " msg=")
	e.log = append(e.log, text)
	return len(line), nil
}

func (e *entrances) takeLog() (lines []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	lines, e.log = e.log, nil
	return lines
}

func startEntrances(t *testing.T) *entrances {
	t.Helper()
	e := &entrances{}
	acl := servertest.WriteFile(t, "acl", "user default on nopass ~* +@all\nuser team on >x ~team:* +@all")
	e.leader = startServer(t, Options{Dir: t.TempDir(), Addr: anyPort, Flags: memberFlags(t, "a", "--bootstrap-expect=1")})
	e.follower = startServer(t, Options{
		Dir: t.TempDir(), Addr: anyPort, AdminAddr: anyPort,
		Flags:  append(memberFlags(t, "b", "--join="+e.leader.BusAddr()), "--acl-file="+acl),
		Logger: slog.New(slog.NewTextHandler(e, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	e.handler = transports.ServeRedcon(t, e.follower.Handler(AccessAdmin, nil))
	servertest.Eventually(t, "the follower owns half of the slots", func() bool {
		return strings.Contains(transports.RESP(t, e.follower.Addr(), "RL.CLUSTER.STATUS"), "slots_owned 8192")
	})
	return e
}

func (e *entrances) prepare(t *testing.T, op *operation) {
	t.Helper()
	noError(t, e.leader.ApplyPolicies(t.Context(), strings.NewReader("policies: []")))
	for _, command := range append([]string{"RL.CLIENT.DEL c"}, op.charge...) {
		transports.RESP(t, e.leader.Addr(), command)
	}
	seen, err := ops.Wait(t.Context(), e.follower.node.Ops().Policies.Latest)
	noError(t, err)
	if op.write != "" {
		_, err := strconv.Atoi(transports.RESP(t, e.leader.Addr(), op.write))
		noError(t, err)
		e.lagged = e.lagged || e.follower.node.Ops().View() == seen
	}
	e.takeLog()
}

func (e *entrances) run(t *testing.T, entrance string, op *operation) (refused bool, reply string) {
	t.Helper()
	switch {
	case entrance == "http":
		return e.request(t, op)
	case entrance == "embedded" && op.embedded != nil:
		err := op.embedded(t.Context(), e.follower)
		return err != nil, fmt.Sprint(err)
	case entrance == "embedded":
		reply = transports.RESP(t, e.handler, op.resp)
	case op.user != "":
		reply = transports.RESP(t, e.follower.Addr(), "CLIENT REPLY SKIP\r\nAUTH "+op.user+" x\r\n"+op.resp)
	default:
		reply = transports.RESP(t, e.follower.Addr(), op.resp)
	}
	return regexp.MustCompile(`^[A-Z]+ `).MatchString(reply), reply
}

func (e *entrances) request(t *testing.T, op *operation) (refused bool, reply string) {
	t.Helper()
	parts := regexp.MustCompile(`^(\S+) (\S+) ?(?:\[(\d+)\])?(.*)`).FindStringSubmatch(op.http)
	r, err := http.NewRequestWithContext(t.Context(), parts[1], "http://"+e.follower.AdminAddr()+parts[2], strings.NewReader(parts[4]))
	noError(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.SetBasicAuth(cmp.Or(op.user, "default"), "x")
	if parts[3] != "" {
		r.Header.Set("If-Match", strconv.Quote(parts[3]))
	}
	response, err := servertest.HTTPClient(t).Do(r)
	noError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	noError(t, err)
	return response.StatusCode >= 400, string(body)
}

func (e *entrances) expect(t *testing.T, op *operation, refused bool, reply string, want outcome) {
	t.Helper()
	match := func(what, got, want string) {
		t.Helper()
		if !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: %s\n got %s\nwant %s", op.name, what, got, want)
		}
	}
	if refused != want.refused {
		t.Errorf("%s: refused is %v: %s", op.name, refused, reply)
	}
	match("reply", reply, want.reply)
	audit := regexp.MustCompile(`"a change [\w ]*(made|failed)[\w ]*"( action=.*) user=` + cmp.Or(op.user, "default") + ` addr=\S+`)
	match("log", audit.ReplaceAllString(strings.Join(e.takeLog(), "\n"), "$1$2"), "^"+strings.Join(want.log, "\n")+"$")
	if command, state, ok := strings.Cut(want.state, " => "); ok {
		match(command, transports.RESP(t, e.leader.Addr(), command), state)
	}
}
