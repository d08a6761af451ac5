package rlserver

import (
	"io"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// serveRedcon runs a redcon server until the test ends, and returns its address.
func serveRedcon(t *testing.T, handler redcon.Handler) string {
	t.Helper()
	listener := servertest.ListenOn(t, anyPort)
	var open atomic.Int64
	accepted := func(redcon.Conn) bool { open.Add(1); return true }
	closed := func(redcon.Conn, error) { open.Add(-1) }
	done := make(chan error)
	go func() { done <- redcon.Serve(listener, handler.ServeRESP, accepted, closed) }()
	t.Cleanup(func() {
		// redcon has a data race if it closes a connection that is still in use.
		servertest.Eventually(t, "the clients disconnect", func() bool { return open.Load() == 0 })
		listener.Close()
		noError(t, <-done)
	})
	return listener.Addr().String()
}

// redisCLI runs lines of commands on one connection, and returns the output as one line.
func redisCLI(t *testing.T, addr, lines string) string {
	t.Helper()
	servertest.Need(t, "redis-cli", "--version")
	cmd := exec.CommandContext(t.Context(), "redis-cli", "-u", "redis://"+addr)
	cmd.Stdin = strings.NewReader(lines + "\n")
	out, err := cmd.CombinedOutput()
	noError(t, err)
	return strings.Join(strings.Fields(string(out)), " ")
}

// askRESP sends one command, and formats the reply as redisCLI does. It also works in simulated time.
func askRESP(t *testing.T, addr, command string) string {
	t.Helper()
	conn, err := servertest.SocketsOf(t).Dial(t.Context(), "tcp", addr)
	noError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, command+"\r\n")
	noError(t, err)
	var received []byte
	for chunk := make([]byte, 4096); ; {
		n, err := conn.Read(chunk)
		noError(t, err)
		received = append(received, chunk[:n]...)
		if size, reply := redcon.ReadNextRESP(received); size > 0 {
			return strings.Join(wordsOf(reply), " ")
		}
	}
}

func wordsOf(reply redcon.RESP) (words []string) {
	if reply.Type != redcon.Array {
		return strings.Fields(reply.String())
	}
	for element := range reply.ForEach {
		words = append(words, wordsOf(element)...)
	}
	return words
}

func TestHandlerBesideOwnCommands(t *testing.T) {
	leaks.Check(t)
	s := startServer(t, Options{Flags: []string{"--password=only for the server's own listener"}})
	own := redcon.NewServeMux()
	own.HandleFunc("get", func(conn redcon.Conn, _ redcon.Command) { conn.WriteBulkString("own value") })
	own.HandleFunc("auth", func(conn redcon.Conn, _ redcon.Command) {
		conn.SetContext("admin")
		conn.WriteString("OK")
	})
	user, admin := s.Handler(AccessDecide, own), s.Handler(AccessAdmin, own)
	addr := serveRedcon(t, redcon.HandlerFunc(func(conn redcon.Conn, cmd redcon.Command) {
		if conn.Context() == "admin" {
			admin.ServeRESP(conn, cmd)
		} else {
			user.ServeRESP(conn, cmd)
		}
	}))
	expect := func(lines, want string) {
		t.Helper()
		if got := redisCLI(t, addr, lines); !strings.Contains(got, want) {
			t.Errorf("%.60q: got %q, want %q", lines, got, want)
		}
	}

	expectRemaining(t, s, "k", 9)
	expect("GET k\nrl.Allow k 10 365d", "own value 1 10 8 0 ")
	expect("CL.THROTTLE cell 4 5 60", "0 5 4 -1 12")
	expect("RL.REFUND k 1", "1 9")
	expect("RL.ALLOW k", "ERR wrong number of arguments for 'rl.allow' command")
	expect("RL.RESET k", "NOPERM")
	expect("RL.POLICY.SET p LIMIT 7 WINDOW 1h", "NOPERM")
	expect("AUTH x\nRL.POLICY.SET p LIMIT 7 WINDOW 1h\nRL.CHECK alice", " 1 7 6 0 ")
	expect("RL.POLICYGET p", "limit 7")
	expect("AUTH x\nRL.RESET k", "OK 1")
	expect("AUTH x\nFLUSHALL", "ERR unknown command 'flushall'")

	// A command over the protocol limits gets one error, and the connection stays usable.
	expect("RL.ALLOW "+strings.Repeat("k", 60_000)+" 1 1s", "key must be 1 to 512 bytes, got 60000")
	expect("RL.ALLOW "+strings.Repeat("k", 70_000)+" 1 1s\nRL.ALLOW k 10 365d", "invalid bulk length 1 10 9 0 ")

	noError(t, s.Close())
	expect("RL.ALLOW k 1 1s\nGET k", "TRYAGAIN rlserver has stopped; nothing was charged own value")
}

// expiringLease is a node that loses its lease while it decides.
type expiringLease struct {
	commands.Ownership
	commands.Buckets
	commands.PolicyBuckets
	commands.Server

	expired atomic.Bool
}

func (*expiringLease) Slot([]byte) uint16            { return 0 }
func (*expiringLease) Holds(uint16, uint64) bool     { return true }
func (l *expiringLease) Serve(uint16) (uint64, bool) { return 1, l.MayAnswer() }
func (l *expiringLease) MayAnswer() bool             { return !l.expired.Load() }

func (l *expiringLease) Decide([]byte, limit.Spec, limit.Request, int64) (limit.Decision, error) {
	l.expired.Store(true)
	return limit.Decision{Allowed: 1}, nil
}

func (l *expiringLease) DecideAll(_ []policy.Ask, _ limit.Request, _ int64, out []limit.Decision) (bool, error) {
	l.expired.Store(true)
	out[0] = limit.Decision{Allowed: 1}
	return true, nil
}

func (l *expiringLease) Refund([]byte, int64, int64) (refunded, remaining int64, found bool, err error) {
	l.expired.Store(true)
	return 1, 1, true, nil
}

func TestNoReplyWithoutLease(t *testing.T) {
	s, lease := startServer(t, Options{}), &expiringLease{}
	noError(t, s.ApplyPolicies(t.Context(), strings.NewReader(testPolicies)))
	var err error
	s.dispatcher, err = commands.New(commands.Config{
		Ownership: lease, Buckets: lease, Server: lease, Users: commands.OpenUsers, Policies: s.node.Ops().Policies, PolicyBuckets: lease,
		Clock: s.node.Now, After: func(int64, func()) {}, Bounds: limit.DefaultBounds(), MaxKey: commands.DefaultMaxKey,
	})
	noError(t, err)
	s.engine = s.dispatcher.Engine() //nolint:staticcheck // the engine on the ports above

	const want = "outcome unknown: this node lost the key's slot"
	if got := redisCLI(t, serveRedcon(t, s.Handler(AccessDecide, nil)), "RL.ALLOW k 1 1s"); !strings.HasPrefix(got, "ERR "+want) {
		t.Errorf("redcon: %s", got)
	}
	lease.expired.Store(false)
	if got := asReply(s.Allow(t.Context(), "k", tenPerYear)); !strings.HasPrefix(got, want) {
		t.Errorf("Allow: %s", got)
	}

	addr := serveHTTP(t, s.engine)
	for _, command := range []string{"RL.ALLOW k 1 1s", `RL.CHECK c ENDPOINT "GET /page"`, "RL.REFUND k 1"} {
		lease.expired.Store(false)
		if got := postAsJSON(t, addr, command); !strings.HasPrefix(got, "503 "+want) {
			t.Errorf("%s in JSON: %s", command, got)
		}
	}
	lease.expired.Store(false)
	if got := forwardAuth(t, addr, "/page"); !strings.HasPrefix(got, "503 "+want) {
		t.Errorf("forward-auth: %s", got)
	}
}

func TestHandlerObeysCommandRules(t *testing.T) {
	acl := servertest.WriteFile(t, "users.acl", "user default off -rl.refund\nuser admin off -rl.policy.del\n")
	s := startServer(t, Options{Flags: []string{"--acl-file=" + acl}})
	user, admin := serveRedcon(t, s.Handler(AccessDecide, nil)), serveRedcon(t, s.Handler(AccessAdmin, nil))
	for _, row := range []struct{ addr, command, want string }{
		{user, "RL.ALLOW k 10 100d COST 5", "1 10 5 "},
		{user, "Rl.Refund k 1", "NOPERM"},
		{admin, "RL.POLICYDEL p", "NOPERM"},
		{admin, "RL.REFUND k 1", "1 6"},
	} {
		if got := redisCLI(t, row.addr, row.command); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.command, got, row.want)
		}
	}
}
