package client_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/client"
)

// defaultTimeout equals the default of Options.Timeout.
const defaultTimeout = 50 * time.Millisecond

// maxCallTime is the longest that a call may take during a fault. It is far above the client's
// timeout to tolerate a busy machine, but still detects a blocked call.
const maxCallTime = 2 * time.Second

// timedAllow calls Allow with a very high limit. It fails the test on an error, or if the call
// exceeds maxCallTime.
func timedAllow(tb testing.TB, c *client.Client, options ...client.Option) client.Decision {
	tb.Helper()
	began := time.Now()
	d, err := c.Allow(tb.Context(), "fault", client.PerSecond(1_000_000), options...)
	if err != nil {
		tb.Fatal(err)
	}
	if took := time.Since(began); took > maxCallTime {
		tb.Errorf("a call took %s", took)
	}
	return d
}

// TestFaults checks that the client falls back while a server is dead, stopped, slow or refusing
// connections, and recovers afterwards.
func TestFaults(t *testing.T) {
	t.Parallel()
	for _, fault := range []struct {
		name       string
		flags      []string
		begin, end func(t *testing.T, s *server, p *proxy)
	}{
		{
			name:  "killed",
			begin: func(t *testing.T, s *server, _ *proxy) { s.kill(t) },
			end:   func(t *testing.T, s *server, _ *proxy) { s.start(t) },
		},
		{
			name:  "stopped",
			begin: func(t *testing.T, s *server, _ *proxy) { s.signal(t, syscall.SIGSTOP) },
			end:   func(t *testing.T, s *server, _ *proxy) { s.signal(t, syscall.SIGCONT) },
		},
		{
			name:  "slow",
			begin: func(_ *testing.T, _ *server, p *proxy) { p.delay.Store(int64(500 * time.Millisecond)) },
			end:   func(_ *testing.T, _ *server, p *proxy) { p.delay.Store(0) },
		},
		{
			name:  "refusing",
			begin: func(_ *testing.T, _ *server, p *proxy) { p.refuse(true) },
			end:   func(_ *testing.T, _ *server, p *proxy) { p.refuse(false) },
		},
	} {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, fault.flags...)
			p := newProxy(t, s.addr)
			var downs, ups atomic.Int32
			c := newClient(t, client.Options{Addrs: []string{p.addr}, Timeout: defaultTimeout, Events: client.Events{
				NodeDown: func(string, error) { downs.Add(1) },
				NodeUp:   func(string) { ups.Add(1) },
			}})
			eventually(t, "a server decision", func() bool { return timedAllow(t, c).Source == client.Counted })
			fault.begin(t, s, p)
			before := downs.Load()
			eventually(t, "the breaker to open", func() bool {
				timedAllow(t, c)
				return downs.Load() > before
			})
			for _, tc := range []struct {
				fallback client.Fallback
				allowed  bool
				wait     time.Duration
			}{
				{client.AsConfigured, true, 0},
				{client.Local, true, 0},
				{client.Open, true, 0},
				{client.Closed, false, 100 * time.Millisecond},
			} {
				d := timedAllow(t, c, client.OnError(tc.fallback))
				if d.Source != client.FellBack || !errors.Is(d.Cause, client.ErrUnavailable) || d.Allowed != tc.allowed || d.Wait != tc.wait {
					t.Errorf("fallback %d: %+v", tc.fallback, d)
				}
			}
			if _, err := c.Allow(t.Context(), "fault", client.PerSecond(1), client.OnError(client.Fail)); !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("Fail: %v", err)
			}
			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			if _, err := c.Allow(canceled, "fault", client.PerSecond(1)); !errors.Is(err, context.Canceled) {
				t.Errorf("a canceled call: %v", err)
			}
			before = ups.Load()
			fault.end(t, s, p)
			eventually(t, "a server decision after recovery", func() bool { return timedAllow(t, c).Source == client.Counted })
			if ups.Load() == before {
				t.Error("the server recovered, but NodeUp was not called")
			}
		})
	}
}

// TestDialErrorRetriesOtherNode checks that a call goes to another server if the dial fails. The
// call was never sent, so it cannot be charged twice.
func TestDialErrorRetriesOtherNode(t *testing.T) {
	t.Parallel()
	all := []*server{newServer(t), newServer(t)}
	c := newClient(t, client.Options{Addrs: []string{all[0].addr, all[1].addr}, Fallback: client.Fail})
	calls := func() (failed []error) {
		for i := range 10 { // enough keys to reach both servers
			if _, err := c.Allow(t.Context(), fmt.Sprint("key", i), client.PerSecond(1000)); err != nil {
				failed = append(failed, err)
			}
		}
		return failed
	}
	eventually(t, "decisions from both servers", func() bool { return len(calls()) == 0 })
	all[0].kill(t)
	// A call on the killed server's connection may fail. A dial error must not reach the caller,
	// because the client then retries on the other server.
	for _, err := range calls() {
		if lost, ok := errors.AsType[*net.OpError](err); ok && lost.Op == "dial" {
			t.Error(err)
		}
	}
}

// TestPolicyFallback checks that the client applies each policy's OnError after the server dies.
func TestPolicyFallback(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	c := newClient(t, client.Options{Addrs: []string{s.addr}, Timeout: time.Second, Fallback: client.Open, FleetSize: 10})
	for _, policy := range []client.Policy{
		{Name: "all", Limit: client.PerHour(100)},
		{Name: "local", Limit: client.PerHour(100), Endpoint: "GET /local", Per: "endpoint", OnError: client.Local, Priority: 1},
		{Name: "closed", Limit: client.PerHour(100), Endpoint: "GET /closed", OnError: client.Closed},
		{Name: "error", Limit: client.PerHour(100), Endpoint: "GET /error", OnError: client.Fail},
		{Name: "alice", Limit: client.PerHour(50), Client: "alice", Endpoint: "GET /local", OnError: client.Closed, Priority: 1},
	} {
		if _, err := c.SetPolicy(t.Context(), policy); err != nil {
			t.Fatal(err)
		}
	}
	check := func(user, endpoint string) client.Decision {
		d, err := c.Check(t.Context(), client.Request{Client: user, Endpoint: endpoint})
		if endpoint == "GET /error" && s.cmd == nil {
			if !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("%s: %v", endpoint, err)
			}
		} else if err != nil {
			t.Fatal(err)
		}
		return d
	}
	// Wait until each policy is cached. The client fetches them in the background, one at a time.
	for _, asked := range [][3]string{
		{"bob", "GET /", "all"},
		{"bob", "GET /local", "local"},
		{"alice", "GET /local", "alice"},
		{"bob", "GET /closed", "closed"},
		{"bob", "GET /error", "error"},
	} {
		eventually(t, asked[2]+" to be cached", func() bool {
			check(asked[0], asked[1])
			return c.HasCachedPolicy(client.Request{Client: asked[0], Endpoint: asked[1]}, asked[2])
		})
	}
	s.kill(t)
	for _, tc := range []struct {
		user, endpoint string
		allowed        bool
		limit          int64
		policy         string
	}{
		{"bob", "GET /", true, 100, "all"},
		{"carol", "GET /", true, 100, "all"},
		{"carol", "GET /unknown", true, 0, ""},
		{"carol", "GET /local", true, 10, "local"},
		{"alice", "GET /local", false, 50, "alice"},
		{"carol", "GET /closed", false, 100, "closed"},
		{"carol", "GET /error", false, 0, ""},
	} {
		d := check(tc.user, tc.endpoint)
		if d.Allowed != tc.allowed || d.Limit != tc.limit || d.Policy != tc.policy {
			t.Errorf("%s, %s: %+v", tc.user, tc.endpoint, d)
		}
	}
	for range 9 {
		check("dave", "GET /local")
	}
	if d := check("erin", "GET /local"); d.Allowed {
		t.Errorf("request 11 on a shared local bucket of 10: %+v, want a denial", d)
	}
}

// TestStartsWithoutServer checks that a client created during an outage falls back, and connects
// once the server starts.
func TestStartsWithoutServer(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.kill(t)
	c := newClient(t, client.Options{Addrs: []string{s.addr}, Timeout: defaultTimeout})
	if d := timedAllow(t, c); d.Source != client.FellBack {
		t.Errorf("without a server: %+v", d)
	}
	s.start(t)
	eventually(t, "a server decision", func() bool { return timedAllow(t, c).Source == client.Counted })
}

// TestRefused checks the errors for a server at its connection limit, a wrong password and a
// missing permission.
func TestRefused(t *testing.T) {
	t.Parallel()
	full := newServer(t, "--max-clients", "1")
	held, err := net.Dial("tcp", full.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	d := timedAllow(t, newClient(t, client.Options{Addrs: []string{full.addr}}))
	if d.Source != client.FellBack || !errors.Is(d.Cause, client.ErrUnavailable) {
		t.Errorf("a full server: %+v", d)
	}

	secured := newServer(t, "--password", "right")
	var cause atomic.Value
	newClient(t, client.Options{Addrs: []string{secured.addr}, Password: "wrong", Events: client.Events{
		NodeDown: func(_ string, err error) { cause.Store(err) },
	}})
	if err, _ := cause.Load().(error); !errors.Is(err, client.ErrAccess) {
		t.Errorf("the cause of a wrong password: %v", err)
	}
	c := newClient(t, client.Options{Addrs: []string{secured.addr}, Password: "right"})
	if d := timedAllow(t, c); d.Source != client.Counted {
		t.Errorf("the right password: %+v", d)
	}
	if _, err := c.SetPolicy(t.Context(), client.Policy{Name: "a", Limit: client.PerSecond(1)}); !errors.Is(err, client.ErrAccess) {
		t.Errorf("SetPolicy without admin rights: %v, want ErrAccess", err)
	}
}

// TestPolicyFetchBackoff checks that the client does not fetch the policy with every decision if
// its user may not read policies.
func TestPolicyFetchBackoff(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(users, []byte("user default on nopass ~* +@decide\nuser admin on >secret ~* +@all\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := newServer(t, "--acl-file", users)
	admin := newClient(t, client.Options{Addrs: []string{s.addr}, Username: "admin", Password: "secret"})
	if _, err := admin.SetPolicy(t.Context(), client.Policy{Name: "all", Limit: client.PerHour(1000)}); err != nil {
		t.Fatal(err)
	}
	c := newClient(t, client.Options{Addrs: []string{s.addr}})
	began := time.Now()
	for range 500 {
		if d, err := c.Check(t.Context(), client.Request{Client: "ada"}); err != nil || d.Policy != "all" {
			t.Fatalf("%+v, %v", d, err)
		}
	}
	most := 2 + int(time.Since(began).Seconds())
	stats := commandStats(t, rueidis.ClientOption{
		InitAddress: []string{s.addr}, Username: "admin", Password: "secret", ForceSingleClient: true, DisableCache: true,
	})
	refused := 0
	_, line, _ := strings.Cut(stats, "cmdstat_rl.policy.get:")
	if _, text, found := strings.Cut(line, "rejected_calls="); found {
		_, _ = fmt.Sscanf(text, "%d", &refused)
	}
	if refused == 0 || refused > most {
		t.Errorf("500 decisions caused %d policy fetches, want 1 to %d", refused, most)
	}
}

// TestServerError checks that an internal server error triggers the fallback instead of ErrInvalid.
func TestServerError(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for words := bufio.NewScanner(conn); words.Scan(); {
			reply := map[string]string{
				"HELLO": "%1\r\n+proto\r\n:3\r\n", "CLIENT": "+OK\r\n", "PING": "+PONG\r\n", "RL.ALLOW": "-ERR internal error\r\n",
			}[words.Text()]
			_, _ = conn.Write([]byte(reply)) // the client may have disconnected
		}
	}()
	d := timedAllow(t, newClient(t, client.Options{Addrs: []string{listener.Addr().String()}}))
	if d.Source != client.FellBack || !strings.Contains(fmt.Sprint(d.Cause), "internal error") {
		t.Errorf("%+v", d)
	}
}

// TestServerOutOfMemory checks that the fallback decides if the server's memory is full of buckets
// that it may not evict.
func TestServerOutOfMemory(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t, "--max-memory", "1mb").addr}, Timeout: testTimeout})
	strict := client.Policy{Name: "strict", Limit: client.PerHour(1), OnError: client.Closed, OnLoss: "empty"}
	if _, err := c.SetPolicy(t.Context(), strict); err != nil {
		t.Fatal(err)
	}
	for i := 0; ; i++ {
		d, err := c.Check(t.Context(), client.Request{Client: strings.Repeat("a", 400) + strconv.Itoa(i)})
		if err != nil || i > 10_000 {
			t.Fatalf("%d: %+v, %v", i, d, err)
		}
		if !d.Allowed {
			break
		}
	}
	d, err := c.Allow(t.Context(), strings.Repeat("b", 512), client.PerSecond(1))
	if err != nil || d.Source != client.FellBack || !errors.Is(d.Cause, client.ErrUnavailable) {
		t.Errorf("%+v, %v", d, err)
	}
}

func TestClosed(t *testing.T) {
	t.Parallel()
	c := newClient(t, client.Options{Addrs: []string{newServer(t).addr}})
	c.Close()
	if _, err := c.Allow(t.Context(), "a", client.PerSecond(1)); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Allow: %v", err)
	}
	if _, _, err := c.Policy(t.Context(), "a"); !errors.Is(err, client.ErrClosed) {
		t.Errorf("Policy: %v", err)
	}
}

// proxy is a TCP proxy that can delay traffic or refuse connections.
type proxy struct {
	addr  string
	to    string
	delay atomic.Int64 // nanoseconds to wait before forwarding each chunk

	mu       sync.Mutex
	listener net.Listener
	conns    map[net.Conn]bool
	running  sync.WaitGroup
}

func newProxy(tb testing.TB, to string) *proxy {
	tb.Helper()
	p := &proxy{to: to, addr: "127.0.0.1:0", conns: map[net.Conn]bool{}}
	p.refuse(false)
	tb.Cleanup(func() {
		p.refuse(true)
		p.running.Wait()
	})
	return p
}

// refuse(true) closes the listener and all connections. refuse(false) listens again on the same
// address.
func (p *proxy) refuse(yes bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if yes {
		p.listener.Close()
		for conn := range p.conns {
			conn.Close()
		}
		return
	}
	listener, err := net.Listen("tcp", p.addr)
	if err != nil {
		panic(err) // the proxy's port should still be free
	}
	p.listener, p.addr = listener, listener.Addr().String()
	p.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			p.running.Go(func() { p.serve(conn) })
		}
	})
}

func (p *proxy) serve(conn net.Conn) {
	server, err := net.Dial("tcp", p.to)
	if err != nil {
		conn.Close()
		return
	}
	p.mu.Lock()
	p.conns[conn], p.conns[server] = true, true
	p.mu.Unlock()
	copyTo := func(to, from net.Conn) {
		defer to.Close()
		buffer := make([]byte, 1<<15)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			if delay := p.delay.Load(); delay > 0 {
				<-time.After(time.Duration(delay))
			}
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		}
	}
	p.running.Go(func() { copyTo(server, conn) })
	copyTo(conn, server)
}

// TestReconnectJitter checks that 50 clients do not all reconnect at once after an outage.
func TestReconnectJitter(t *testing.T) {
	t.Parallel()
	p := newProxy(t, newServer(t).addr)
	ups := make(chan time.Time, 50)
	var clients []*client.Client
	for range cap(ups) {
		clients = append(clients, newClient(t, client.Options{Addrs: []string{p.addr}, Events: client.Events{
			NodeUp: func(string) { ups <- time.Now() },
		}}))
	}
	for range clients {
		<-ups // discard the NodeUp event of each client's first connection
	}
	p.refuse(true)
	for _, c := range clients {
		eventually(t, "a fallback", func() bool { return timedAllow(t, c).Source == client.FellBack })
	}
	// Let the pause between each client's attempts to reconnect grow to one or two seconds.
	<-time.After(2 * time.Second)
	p.refuse(false)
	var times []time.Time
	for range cap(ups) {
		select {
		case at := <-ups:
			times = append(times, at)
		case <-time.After(testTimeout):
			t.Fatalf("only %d clients reconnected", len(times))
		}
	}
	// Jitter spreads the reconnects over at least 500 ms. Require only half of that, to tolerate a
	// busy machine.
	if took := times[len(times)-1].Sub(times[0]); took < 250*time.Millisecond {
		t.Errorf("all clients reconnected within %s", took)
	}
}

// TestAbandonedCalls checks that calls with an expired deadline do not open the breaker, and that
// canceled calls return promptly while the server hangs.
func TestAbandonedCalls(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	var downs atomic.Int32
	c := newClient(t, client.Options{Addrs: []string{s.addr}, Events: client.Events{NodeDown: func(string, error) { downs.Add(1) }}})
	late, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	for range 100 {
		if d, err := c.Allow(late, "late", client.PerSecond(1)); err != nil || d.Source != client.FellBack {
			t.Fatalf("expired deadline: %+v, %v", d, err)
		}
	}
	if n := downs.Load(); n > 0 {
		t.Errorf("expired calls opened the breaker %d times", n)
	}

	s.signal(t, syscall.SIGSTOP)
	var calling sync.WaitGroup
	for range 100 {
		calling.Go(func() {
			// Make 5,000 calls in total, more than the connection's queue of unanswered calls holds.
			for range 50 {
				ctx, cancel := context.WithCancel(t.Context())
				began := time.Now()
				timer := time.AfterFunc(time.Millisecond, cancel)
				_, _ = c.Allow(ctx, "gone", client.PerSecond(1)) // only the duration of the call matters
				timer.Stop()
				cancel()
				if took := time.Since(began); took > maxCallTime {
					t.Errorf("a call that was canceled took %s", took)
					return
				}
			}
		})
	}
	calling.Wait()
	s.signal(t, syscall.SIGCONT)
}
