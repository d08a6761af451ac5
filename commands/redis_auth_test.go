package commands_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Events.AuthFailed receives the user name and the address of each failed login, but no password.
func TestAuthFailureIsReported(t *testing.T) {
	var failures []string
	w := newTestNode(t)
	cfg := w.config()
	cfg.Commands.Events.AuthFailed = func(user, addr string) { failures = append(failures, user+" "+addr) }
	w.users = passwordUsers("pw", "")
	w.serve(t, cfg)
	w.send([]byte("AUTH x\r\nAUTH bob pw\r\nHELLO 3 AUTH default x\r\nAUTH \"\" pw\r\nAUTH " + strings.Repeat("n", 99) + " x\r\n"))
	// A syntax error and two successful logins must not be reported as failed logins.
	w.send([]byte("AUTH a b c\r\nAUTH pw\r\nHELLO 2 AUTH default pw\r\n"))
	const addr = " 192.0.2.1:1001"
	want := []string{"default" + addr, "bob" + addr, "default" + addr, addr, strings.Repeat("n", 64) + addr}
	if diff := cmp.Diff(want, failures); diff != "" {
		t.Errorf("failed logins (-want +got):\n%s", diff)
	}
}

// A connection of a revoked user must authenticate again. Other users are not affected.
func TestRevoked(t *testing.T) {
	w := newTestNode(t)
	old := passwordUsers("old", "root")
	w.users = old
	c, admin := w.newClient(t, 11), w.newClient(t, 12)
	c.do("AUTH old", "OK")
	admin.do("AUTH admin root", "OK")
	w.users = passwordUsers("new", "root")
	w.users.TakeOver(old)
	c.do("TTL k", "(error) NOAUTH Authentication required.")
	admin.do("TTL k", "-2")
	c.do("AUTH new", "OK")
	c.do("TTL k", "-2")
}
