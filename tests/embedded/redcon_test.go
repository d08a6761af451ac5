package embedded_test

import (
	"strings"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/tests/transports"
)

func TestHandlerBesideOwnCommands(t *testing.T) {
	leaks.Check(t)
	s := startServer(t, rlserver.Options{Flags: []string{"--password=only for the server's own listener"}})
	own := redcon.NewServeMux()
	own.HandleFunc("get", func(conn redcon.Conn, _ redcon.Command) { conn.WriteBulkString("own value") })
	own.HandleFunc("auth", func(conn redcon.Conn, _ redcon.Command) {
		conn.SetContext("admin")
		conn.WriteString("OK")
	})
	user, admin := s.Handler(rlserver.AccessDecide, own), s.Handler(rlserver.AccessAdmin, own)
	addr := transports.ServeRedcon(t, redcon.HandlerFunc(func(conn redcon.Conn, cmd redcon.Command) {
		if conn.Context() == "admin" {
			admin.ServeRESP(conn, cmd)
		} else {
			user.ServeRESP(conn, cmd)
		}
	}))
	expect := func(lines, want string) {
		t.Helper()
		if got := transports.RedisCLI(t, addr, lines); !strings.Contains(got, want) {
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

func TestHandlerObeysCommandRules(t *testing.T) {
	acl := servertest.WriteFile(t, "users.acl", "user default off -rl.refund\nuser admin off -rl.policy.del\n")
	s := startServer(t, rlserver.Options{Flags: []string{"--acl-file=" + acl}})
	user, admin := transports.ServeRedcon(t, s.Handler(rlserver.AccessDecide, nil)), transports.ServeRedcon(t, s.Handler(rlserver.AccessAdmin, nil))
	for _, row := range []struct{ addr, command, want string }{
		{user, "RL.ALLOW k 10 100d COST 5", "1 10 5 "},
		{user, "Rl.Refund k 1", "NOPERM"},
		{admin, "RL.POLICYDEL p", "NOPERM"},
		{admin, "RL.REFUND k 1", "1 6"},
	} {
		if got := transports.RedisCLI(t, row.addr, row.command); !strings.HasPrefix(got, row.want) {
			t.Errorf("%s: got %q, want %q", row.command, got, row.want)
		}
	}
}
