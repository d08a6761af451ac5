package rlserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/node"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const (
	anyPort = "127.0.0.1:0"
	year    = 365 * 24 * time.Hour
)

var tenPerYear = Limit{Units: 10, Window: year}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startServer(t *testing.T, options Options) *Server {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var platform node.Platform
	if servertest.Network(t) != nil {
		sockets := servertest.SocketsOf(t)
		platform = node.Platform{Listen: sockets.Listen, Dial: sockets.Dial, Boottime: servertest.Boottime}
	}
	s, err := startOn(ctx, options, platform)
	noError(t, err)
	t.Cleanup(func() { noError(t, s.Close()) })
	return s
}

// clusterFlags returns the flags of members and gateways. They make a missing reply an error.
func clusterFlags(t *testing.T, more ...string) []string {
	t.Helper()
	secret := servertest.WriteFile(t, "secret", "the secret of all gateways")
	return append(more, "--gateway-secret-file="+secret, "--on-error=error")
}

func memberFlags(t *testing.T, name, findCluster string) []string {
	t.Helper()
	secret := servertest.WriteFile(t, "secret", "the secret of all members")
	return clusterFlags(t, "--cluster-secret-file="+secret, "--node-name="+name, "--bus-addr="+anyPort, findCluster)
}

func startMember(t *testing.T, name, findCluster string) *Server {
	t.Helper()
	return startServer(t, Options{Dir: t.TempDir(), Flags: memberFlags(t, name, findCluster)})
}

func startGateway(t *testing.T, member *Server) *Server {
	t.Helper()
	return startServer(t, Options{Addr: anyPort, HTTPAddr: anyPort, Flags: clusterFlags(t, "--role=gateway", "--join="+member.BusAddr())})
}

func expectRemaining(t *testing.T, s *Server, key string, want int64) {
	t.Helper()
	if d, err := s.Allow(t.Context(), key, tenPerYear); err != nil || d.Remaining != want || d.Source != SourceOwner {
		t.Fatalf("%s: got %+v, %v; want %d remaining", key, d, err, want)
	}
}

// expectNoFiles fails the test if it leaves a file in the temporary or the working directory.
func expectNoFiles(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	t.Chdir(dir)
	t.Cleanup(func() {
		if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
			t.Errorf("files are left: %v, %v", left, err)
		}
	})
}

func TestTwoServersAreIndependent(t *testing.T) {
	leaks.Check(t)
	expectNoFiles(t)
	t.Setenv("RLSERVER_ADDR", anyPort)
	a, b := startServer(t, Options{}), startServer(t, Options{Addr: anyPort, AdminAddr: anyPort})
	if addrs := a.Addr() + a.HTTPAddr() + a.AdminAddr() + a.BusAddr(); addrs != "" {
		t.Errorf("the zero Options listen on %s", addrs)
	}
	expectRemaining(t, a, "k", 9)
	expectRemaining(t, a, "k", 8)
	noError(t, a.Close())
	expectRemaining(t, b, "k", 9)
	_, page := servertest.HTTPGet(t, "http://"+b.AdminAddr()+"/metrics", "", "")
	if want := `rlserver_decisions_total{algorithm="token-bucket",outcome="allowed"} 1` + "\n"; !strings.Contains(page, want) {
		t.Errorf("the metrics lack %q", want)
	}

	_, allowErr := a.Allow(t.Context(), "k", tenPerYear)
	_, checkErr := a.Check(t.Context(), Request{Client: "k"})
	_, deleteErr := a.DeletePolicy(t.Context(), "p")
	for _, err := range []error{allowErr, checkErr, deleteErr} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	}
}

func TestNothingChangesProcessWide(t *testing.T) {
	settings := func() string {
		gc := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/gomemlimit:bytes"}}
		metrics.Read(gc)
		return fmt.Sprintf("%d %d %d %p", runtime.GOMAXPROCS(0), gc[0].Value.Uint64(), gc[1].Value.Uint64(), slog.Default())
	}
	before := settings()
	s := startServer(t, Options{Addr: anyPort, AdminAddr: anyPort, Flags: []string{"--loops=auto", "--max-memory=64mb"}})
	if got := redisCLI(t, s.Addr(), "CONFIG SET maxmemory 128mb"); got != "OK" {
		t.Fatal(got)
	}
	if after := settings(); after != before {
		t.Errorf("the process had the settings %s, and now has %s", before, after)
	}
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("http.DefaultServeMux serves %s", pattern)
	}
}

// The JSON API charges the buckets that calls from Go use, and Close ends its open connections.
func TestHTTPAddr(t *testing.T) {
	leaks.Check(t)
	expectNoFiles(t)
	s := startServer(t, Options{HTTPAddr: anyPort})
	conn, err := net.Dial("tcp", s.HTTPAddr())
	noError(t, err)
	defer conn.Close()
	const body = `{"key":"k","limit":10,"window":"24h","cost":4}`
	_, err = fmt.Fprintf(conn, "POST /v1/allow HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	noError(t, err)
	_, err = conn.Read(make([]byte, 1))
	noError(t, err)
	if d, err := s.Allow(t.Context(), "k", Limit{Units: 10, Window: 24 * time.Hour}); err != nil || d.Remaining != 5 {
		t.Errorf("got %+v, %v; want 5 units left", d, err)
	}
	noError(t, s.Close())
	if rest, err := io.ReadAll(conn); err != nil || !strings.Contains(string(rest), `"remaining":6`) {
		t.Errorf("got %q, %v", rest, err)
	}
}

func TestFailedStartLeavesNothing(t *testing.T) {
	leaks.Check(t)
	expectNoFiles(t)
	taken, err := net.Listen("tcp", anyPort)
	noError(t, err)
	defer taken.Close()
	for want, options := range map[string]Options{
		"max-memory":         {Flags: []string{"--max-memory=much"}},
		"in use":             {Addr: taken.Addr().String()},
		"(--http-addr)":      {Addr: anyPort, HTTPAddr: taken.Addr().String()},
		"(--admin-addr)":     {HTTPAddr: anyPort, AdminAddr: taken.Addr().String()},
		"does not link gRPC": {Flags: []string{"--grpc-addr=" + anyPort}},
		"needs Options.Dir":  {Flags: memberFlags(t, "a", "--bootstrap-expect=1")},
		"deadline exceeded":  {Flags: clusterFlags(t, "--role=gateway", "--join="+taken.Addr().String())},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		if _, err := Start(ctx, options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		cancel()
	}
}

func TestCloseSavesConcurrentCharges(t *testing.T) {
	leaks.Check(t)
	options := Options{Dir: t.TempDir()}
	s := startServer(t, options)
	// The bucket earns one unit in about 30 minutes.
	quota := Limit{Units: 17_000, Window: year, Burst: 3_000_000}
	var allowed atomic.Int64
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for {
				d, err := s.Allow(t.Context(), "k", quota)
				if err != nil {
					if !errors.Is(err, ErrClosed) {
						t.Error(err)
					}
					return
				}
				allowed.Add(d.Granted)
				runtime.Gosched()
			}
		})
	}
	servertest.Eventually(t, "the callers run", func() bool { return allowed.Load() > 100 })
	noError(t, s.Close())
	callers.Wait()
	d, err := startServer(t, options).Allow(t.Context(), "k", quota, Cost(0))
	if want := quota.Burst - allowed.Load(); err != nil || d.Remaining != want {
		t.Errorf("after the restart: %+v, %v; want %d remaining", d, err, want)
	}
}

func TestShutdownCommandStopsOnlyTheServer(t *testing.T) {
	s := startServer(t, Options{Addr: anyPort})
	redisCLI(t, s.Addr(), "SHUTDOWN")
	<-s.Done()
	if _, err := s.Allow(t.Context(), "k", tenPerYear); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v, want ErrClosed", err)
	}
}

func TestThreeMembersAndAGateway(t *testing.T) {
	leaks.Check(t)
	servertest.Simulate(t, func(t *testing.T) {
		expectNoFiles(t)
		a := startMember(t, "a", "--bootstrap-expect=1")
		b, c := startMember(t, "b", "--join="+a.BusAddr()), startMember(t, "c", "--join="+a.BusAddr())
		gateway := startGateway(t, b)
		slots := serveRedcon(t, a.Handler(AccessAdmin, nil))
		servertest.Eventually(t, "c owns slots", func() bool { return strings.Contains(askRESP(t, slots, "RL.SLOT.LIST"), " c ") })

		_, err := c.SetPolicy(t.Context(), policy.Policy{Name: "p", Limit: 10, Window: int64(year)})
		noError(t, err)
		if _, err := gateway.DeletePolicy(t.Context(), "p"); err == nil || !strings.Contains(err.Error(), "send this to a member") {
			t.Errorf("a change on a gateway: %v", err)
		}
		for i, s := range []*Server{a, b, c, gateway} {
			servertest.Eventually(t, "the policy arrives", func() bool { return len(s.Policies()) == 1 })
			for key := range 30 {
				expectRemaining(t, s, fmt.Sprint(key), int64(9-i))
				if d, err := s.Check(t.Context(), Request{Client: fmt.Sprint(key)}); err != nil || d.Remaining != int64(9-i) {
					t.Fatalf("server %d, client %d: %+v, %v", i, key, d, err)
				}
			}
		}
		noError(t, c.Close())
		for key := range 30 {
			expectRemaining(t, a, fmt.Sprint(key), 5)
		}
	})
}

func TestPolicyChanges(t *testing.T) {
	options := Options{Dir: t.TempDir()}
	s := startServer(t, options)
	good := policy.Policy{Name: "p", Limit: 5, Window: int64(time.Hour), Per: []string{"tier"}, Version: 999}
	version, err := s.SetPolicy(t.Context(), good)
	noError(t, err)
	s.Policies()[0].Per[0] = "changed"

	for field, spoil := range map[string]func(*policy.Policy){
		"name":    func(p *policy.Policy) { p.Name = "" },
		"WINDOW":  func(p *policy.Policy) { p.Window = 60 },
		"ALGO":    func(p *policy.Policy) { p.Algorithm = 99 },
		"MODE":    func(p *policy.Policy) { p.Mode = 99 },
		"ONERROR": func(p *policy.Policy) { p.OnError = 99 },
		"ONLOSS":  func(p *policy.Policy) { p.OnLoss = 99 },
	} {
		bad := good
		spoil(&bad)
		if _, err := s.SetPolicy(t.Context(), bad); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), field) {
			t.Errorf("a wrong %s: %v", field, err)
		}
	}
	err = s.ApplyPolicies(t.Context(), strings.NewReader("policies:\n  - name: q\n    limit: many\n    window: 1h\n"))
	if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "line 3") {
		t.Errorf("a wrong file: %v", err)
	}
	if _, err := s.DeletePolicy(t.Context(), strings.Repeat("p", policy.MaxName+1)); !errors.Is(err, ErrInvalid) {
		t.Errorf("a long name: %v", err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.DeletePolicy(canceled, "p"); !errors.Is(err, policy.ErrNotWritten) {
		t.Errorf("a canceled context: %v", err)
	}

	for range 2 { // before and after a restart
		if all := s.Policies(); len(all) != 1 || !all[0].Equal(&good) || all[0].Version != version {
			t.Errorf("got %+v, want only %+v at version %d", all, good, version)
		}
		noError(t, s.Close())
		s = startServer(t, options)
	}
	for _, want := range []bool{true, false} {
		if existed, err := s.DeletePolicy(t.Context(), "p"); existed != want || err != nil {
			t.Errorf("DeletePolicy: got %v, %v; want %v", existed, err, want)
		}
	}
}

func TestBlocksOfAnEmbeddedServer(t *testing.T) {
	s, ctx := startServer(t, Options{}), t.Context()
	for _, p := range []policy.Policy{{Name: "forgotten"}, {Name: "past", Block: true, Expires: 1}} {
		if _, err := s.SetPolicy(ctx, p); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", p.Name, err)
		}
	}
	_, err := s.SetPolicy(ctx, policy.Policy{Name: "block", Client: "trudy", Block: true, ExpiresIn: int64(time.Hour)})
	noError(t, err)
	noError(t, s.ApplyPolicies(ctx, strings.NewReader("policies: [{name: ban, limit: 0, client: mallory}]")))
	if all := s.Policies(); len(all) != 2 || all[1].Expires == 0 || all[1].ExpiresIn != 0 {
		t.Errorf("the policies are %+v", all)
	}
	if d, err := s.Check(ctx, Request{Client: "mallory"}); err != nil || d.Allowed || d.Wait != Never || d.Reset != Never {
		t.Errorf("mallory: %+v, %v", d, err)
	}
	if d, err := s.Check(ctx, Request{Client: "trudy"}); err != nil || d.Allowed || d.Wait.Round(time.Hour) != time.Hour {
		t.Errorf("trudy: %+v, %v", d, err)
	}
}

// keyed returns the change that gives a client a tier and the API key secret.
func keyed(t *testing.T, name, tier, secret string) policy.RecordChange {
	t.Helper()
	key, err := policy.HashKey([]byte(secret))
	noError(t, err)
	return policy.RecordChange{Name: name, Tier: &tier, AddKeys: []policy.KeyHash{key}}
}

func TestRecordChanges(t *testing.T) {
	options, ctx := Options{Dir: t.TempDir()}, t.Context()
	s := startServer(t, options)
	_, err := s.SetPolicy(ctx, policy.Policy{
		Name: "quota", Tier: "pro", Bucket: "yearly", Limit: 5, Months: 12, Algorithm: limit.FixedWindow,
	})
	noError(t, err)
	version, err := s.SetRecord(ctx, keyed(t, "acme", "pro", "secret"))
	noError(t, err)
	_, err = s.SetRecord(ctx, policy.RecordChange{Name: "zeta"})
	noError(t, err)
	_, end, err := s.Grant(ctx, "acme", "quota", 2)
	noError(t, err)

	if _, err := s.SetRecord(ctx, keyed(t, "thief", "pro", "secret")); !strings.Contains(fmt.Sprint(err), "another client has it") {
		t.Errorf("another client's key: got %v", err)
	}
	_, address := s.SetRecord(ctx, policy.RecordChange{Name: "acme", Attrs: map[string]string{"address": "::1"}})
	_, unnamed := s.DeleteRecord(ctx, "")
	_, _, noPolicy := s.Grant(ctx, "acme", "nosuch", 1)
	_, noClient := s.Usage(ctx, Request{})
	_, longKey := s.ReserveCheck(ctx, Request{Client: "c", APIKey: strings.Repeat("secret", policy.MaxAPIKey)}, 1)
	for i, err := range []error{address, unnamed, noPolicy, noClient, longKey} {
		if !errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), "secret") {
			t.Errorf("mistake %d: got %v", i, err)
		}
	}
	_, err = s.SetRecord(ctx, policy.RecordChange{Name: "acme", IfVersion: new(uint64)})
	if stale, ok := errors.AsType[*policy.VersionError](err); !ok || stale.Have != version {
		t.Errorf("a wrong version: got %v", err)
	}

	noError(t, s.Close())
	if _, err := s.Usage(ctx, Request{Client: "acme"}); !errors.Is(err, ErrClosed) {
		t.Errorf("Usage after Close: got %v", err)
	}
	s = startServer(t, options)
	if record, ok := s.Record("acme"); !ok || record.Tier != "pro" || record.Version != version {
		t.Errorf("got %+v, want version %d", record, version)
	}
	if all := slices.Collect(s.Records("b")); len(all) != 1 || all[0].Name != "zeta" {
		t.Errorf("the records from b are %+v", all)
	}
	usage, err := s.Usage(ctx, Request{Client: "visitor", APIKey: "secret"})
	if err != nil || len(usage) != 1 || usage[0].Limit != 7 || usage[0].Granted != 2 || s.Policies()[0].Bucket != "yearly" {
		t.Errorf("got %+v, %v with %+v", usage, err, s.Policies())
	}
	if previous, again, err := s.Grant(ctx, "acme", "yearly", 0); previous != 2 || !again.Equal(end) || err != nil {
		t.Errorf("Grant: got %d, %v, %v; want 2, %v", previous, again, err, end)
	}
	for _, want := range []bool{true, false} {
		if existed, err := s.DeleteRecord(ctx, "acme"); existed != want || err != nil {
			t.Errorf("DeleteRecord: got %v, %v; want %v", existed, err, want)
		}
	}
}

// A gateway knows the records, also behind a redcon handler, but changes none.
func TestRecordsOnAGateway(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		member, ctx := startMember(t, "a", "--bootstrap-expect=1"), t.Context()
		gateway := startGateway(t, member)
		_, err := member.SetPolicy(ctx, policy.Policy{Name: "quota", Tier: "pro", Limit: 5, Months: 12, Algorithm: limit.FixedWindow})
		noError(t, err)
		_, err = member.SetRecord(ctx, keyed(t, "acme", "pro", "secret"))
		noError(t, err)
		servertest.Eventually(t, "the gateway has the record", func() bool { _, ok := gateway.Record("acme"); return ok })
		if d, err := gateway.Check(ctx, Request{Client: "visitor", APIKey: "secret"}, Cost(3)); err != nil || d.Remaining != 2 {
			t.Errorf("got %+v, %v", d, err)
		}
		_, refusal := gateway.DeletePolicy(ctx, "quota")
		if _, err := gateway.DeleteRecord(ctx, "acme"); err == nil || err.Error() != refusal.Error() {
			t.Errorf("got %v, want %v", err, refusal)
		}

		admin := serveRedcon(t, gateway.Handler(AccessAdmin, nil))
		user := serveRedcon(t, member.Handler(AccessDecide, nil))
		for _, test := range []struct{ addr, command, want string }{
			{admin, "RL.REFUND visitor 1 POLICY quota APIKEY secret", "1 3"},
			{admin, "RL.INSPECT visitor POLICY quota APIKEY secret", "key acme"},
			{admin, "RL.CLIENT.LIST", "0 name acme"},
			{admin, "RL.CLIENT.SET acme TIER free", refusal.Error()},
			{admin, "RL.GRANT acme 1 POLICY quota", refusal.Error()},
			{user, "RL.CHECK visitor APIKEY secret", "1 5 2 0"},
			{user, "RL.CLIENT.GET acme", "tier pro"},
			{user, "RL.CLIENT.SET acme TIER free", "NOPERM"},
		} {
			if got := askRESP(t, test.addr, test.command); !strings.Contains(got, test.want) {
				t.Errorf("%s: got %q, want %q", test.command, got, test.want)
			}
		}
	})
}
