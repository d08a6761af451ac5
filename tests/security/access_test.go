package security_test

import (
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestAccess checks over real sockets which command categories a client may use. It tries every
// combination of server protection (none, passwords, ACL, mutual TLS), connection (plain or TLS) and
// login.
func TestAccess(t *testing.T) {
	ca, stranger := servertest.NewAuthority(t, "CA"), servertest.NewAuthority(t, "another CA")
	files := ca.Files(t)
	passwords := []string{"--password", "app-pw", "--admin-password", "admin-pw"}
	acl := []string{"--acl-file", servertest.WriteFile(t, "acl", "user default off\nuser app on >app-pw ~* +@decide\nuser admin on >admin-pw ~* +@all\n")}

	// The expected results of allowedTo: the command categories that a peer may use, or why it is
	// rejected.
	const (
		all    = "decide read admin"
		app    = "decide read"
		decide = "decide"
		none   = "NOAUTH"
		shut   = "TLS" // the TLS handshake fails
	)
	for _, server := range []struct {
		name                                string
		args                                []string
		user                                string // user name that applications log in with
		unauthenticated, application, admin string
		wrong                               string // access after a wrong password; same as unauthenticated
		mutual                              bool
	}{
		{"no secret", nil, "default", all, all, "WRONGPASS", all, false},
		{"password", passwords, "default", none, app, all, none, false},
		{"password of admin alone", []string{"--admin-password", "admin-pw"}, "default", app, app, all, app, false},
		{"ACL", acl, "app", none, decide, all, none, false},
		{"no secret, mutual TLS", nil, "default", all, all, "WRONGPASS", all, true},
		{"password, mutual TLS", passwords, "default", none, app, all, none, true},
		{"ACL, mutual TLS", acl, "app", none, decide, all, none, true},
	} {
		t.Run(server.name, func(t *testing.T) {
			s := harness.StartServer(t, append(files.Flags(server.mutual), server.args...)...)
			type door struct {
				name   string
				addr   string
				secure *tls.Config
				shut   bool
			}
			for _, door := range []door{
				{"plain", s.Addr, nil, false},
				{"TLS", s.TLSAddr, ca.ClientConfig(), server.mutual},
				{"TLS, certificate", s.TLSAddr, ca.ClientConfig(ca.Client(t)), false},
				{"TLS, certificate of another authority", s.TLSAddr, servertest.ForceCertificate(ca.ClientConfig(), stranger.Client(t)), server.mutual},
			} {
				for _, peer := range []struct{ name, auth, want string }{
					{"unauthenticated", "", server.unauthenticated},
					{"wrong password", "AUTH " + server.user + " nonsense", server.wrong},
					{"unknown user", "AUTH nosuch app-pw", server.wrong},
					{"application", "AUTH " + server.user + " app-pw", server.application},
					{"application by HELLO", "HELLO 2 AUTH " + server.user + " app-pw", server.application},
					{"admin", "AUTH admin admin-pw", server.admin},
				} {
					t.Run(door.name+"/"+peer.name, func(t *testing.T) {
						want := peer.want
						if door.shut {
							want = shut
						}
						if got := allowedTo(t, door.addr, door.secure, peer.auth, want); got != want {
							t.Errorf("got %s, want %s", got, want)
						}
					})
				}
			}
		})
	}
}

// allowedTo connects, sends the login command auth unless it is empty, and tries commands of each
// category. It returns the allowed categories, or why the connection was rejected: "TLS", "NOAUTH",
// or "WRONGPASS" if that is the expected result (want).
func allowedTo(t *testing.T, addr string, secure *tls.Config, auth, want string) string {
	t.Helper()
	c, err := harness.TryDial(t, addr, secure)
	if err != nil {
		return "TLS"
	}
	defer c.Close()
	// With TLS 1.3, a client learns only at its first read that its certificate was refused.
	ping, err := c.Try("PING")
	if err != nil && secure != nil {
		return "TLS"
	}
	if auth != "" {
		reply, err := c.Try(auth)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(reply, "-WRONGPASS") && want == "WRONGPASS" {
			return want
		}
		if ping, err = c.Try("PING"); err != nil {
			t.Fatal(err)
		}
	}
	if strings.HasPrefix(ping, "-NOAUTH") {
		for _, command := range probes() {
			c.Expect(t, command.text, "-NOAUTH Authentication required.")
		}
		return "NOAUTH"
	}
	if ping != "+PONG" {
		t.Errorf("PING: got %s", ping)
	}
	var may, must []string
	for _, probe := range probes() {
		reply := c.Do(t, probe.text)
		allowed := !strings.HasPrefix(reply, "-")
		if !allowed && !strings.HasPrefix(reply, "-NOPERM this user has no permissions to run the '") {
			t.Errorf("%s: %s", probe.text, reply)
		}
		if allowed {
			may = append(may, probe.category)
		}
		if slices.Contains(strings.Fields(want), probe.category) {
			must = append(must, probe.category)
		}
	}
	if !slices.Equal(may, must) {
		return strings.Join(may, " ") // unexpected access: report the category of each allowed command
	}
	return want
}

type probe struct{ category, text string }

func probes() []probe {
	return []probe{
		{"decide", "RL.ALLOW k 1000000 1h"},
		{"decide", "RL.ALLOW k 1000000 1h 0"},
		{"decide", "RL.REFUND k 1"},
		{"decide", "CL.THROTTLE cl 1000 1000 3600"},
		{"read", "RL.INSPECT k"},
		{"read", "EXISTS k"},
		{"read", "DBSIZE"},
		{"read", "SCAN 0"},
		{"read", "CONFIG GET max-memory"},
		{"admin", "RL.RESET nosuch"},
		{"admin", "DEL nosuch"},
		{"admin", "FLUSHALL"},
		{"admin", "CONFIG SET max-memory 1gb"},
		{"admin", "CONFIG RESETSTAT"},
		{"admin", "CLIENT LIST"},
		{"admin", "CLIENT KILL ID 999999"},
		{"admin", "SLOWLOG RESET"},
		{"admin", "ACL LIST"},
	}
}

// TestReloadUsers checks that after SIGHUP a changed ACL file applies to all clients, including
// connected ones. The server must keep the old users if the file is invalid, or would allow access
// from the network without a password.
func TestReloadUsers(t *testing.T) {
	const before = "user app on >one ~* +@decide\nuser calm on >calm ~* +@decide\nuser gone on >gone ~* +@decide\nuser ops on >ops ~* +@all\n"
	file := servertest.WriteFile(t, "acl", before)
	s := harness.StartServer(t, "--acl-file", file, "--addr", "0.0.0.0:0")
	_, port, _ := net.SplitHostPort(s.Addr)
	addr := net.JoinHostPort("127.0.0.1", port)
	login := func(user, password, want string) *harness.Client {
		c := harness.Dial(t, addr, nil)
		c.Expect(t, "AUTH "+user+" "+password, want)
		return c
	}
	app, calm, gone, nobody := login("app", "one", "+OK"), login("calm", "calm", "+OK"), login("gone", "gone", "+OK"), harness.Dial(t, addr, nil)
	nobody.Expect(t, "PING", "-NOAUTH")

	for _, bad := range []struct{ text, want string }{
		{"user app on >two-secret ~* +@nosuch\n", "unknown category @nosuch"},
		{"", "it names no user"},
		{before + "user default on nopass ~* +@decide\n", "would be open to the network"},
	} {
		servertest.ReplaceFile(t, file, []byte(bad.text))
		s.Signal(t, syscall.SIGHUP)
		if line := s.ExpectLog(t, "cannot reload the users; keeping the old ones"); !strings.Contains(line["err"].(string), bad.want) {
			t.Errorf("logged %v, want %s", line, bad.want)
		}
		for _, c := range []*harness.Client{app, calm, gone} {
			c.Expect(t, "RL.ALLOW k 1000 1h", "[")
		}
	}

	servertest.ReplaceFile(t, file, []byte("user app on >two-secret ~* +@decide\n# calm\nuser  calm  on >calm ~* +@decide\nuser new on >new ~* +@decide\nuser ops on >ops ~* +@all\n"))
	s.Signal(t, syscall.SIGHUP)
	if line := s.ExpectLog(t, "users reloaded"); line["connections-cut"] != 2.0 || line["users"] != 4.0 {
		t.Errorf("logged %v", line)
	}
	for name, c := range map[string]*harness.Client{"whose password changed": app, "who is gone": gone} {
		if reply, err := c.Try("RL.ALLOW k 1000 1h"); err == nil {
			t.Errorf("the user %s is still in: %s", name, reply)
		}
	}
	calm.Expect(t, "RL.ALLOW k 1000 1h", "[")
	nobody.Expect(t, "AUTH new new", "+OK")
	login("app", "one", "-WRONGPASS")
	login("app", "two-secret", "+OK")
	login("gone", "gone", "-WRONGPASS")
	if strings.Contains(s.Log.String(), "two-secret") {
		t.Error("the log shows a password")
	}
}

// TestReloadPasswords checks that SIGHUP reloads --password-file and closes the connections that
// used the old password. A new password that equals the admin password must be rejected.
func TestReloadPasswords(t *testing.T) {
	file := servertest.WriteFile(t, "password", "one\n")
	s := harness.StartServer(t, "--password-file", file, "--admin-password", "root")
	app, admin := harness.Dial(t, s.Addr, nil), harness.Dial(t, s.Addr, nil)
	app.Expect(t, "AUTH one", "+OK")
	admin.Expect(t, "AUTH admin root", "+OK")
	servertest.ReplaceFile(t, file, []byte("root\n"))
	s.Signal(t, syscall.SIGHUP)
	s.ExpectLog(t, "cannot reload the users; keeping the old ones")
	app.Expect(t, "PING", "+PONG")
	servertest.ReplaceFile(t, file, []byte("two\n"))
	s.Signal(t, syscall.SIGHUP)
	s.ExpectLog(t, "users reloaded")
	admin.Expect(t, "PING", "+PONG")
	if _, err := app.Try("PING"); err == nil {
		t.Error("a connection with the old password is still open")
	}
	harness.Dial(t, s.Addr, nil).Expect(t, "AUTH one", "-WRONGPASS")
	harness.Dial(t, s.Addr, nil).Expect(t, "AUTH two", "+OK")
}
