package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/report/activity"
)

func mustAddrPort(s string) netip.AddrPort { return netip.MustParseAddrPort(s) }

// TestAccess checks the status of each route for each role, from loopback and from a remote
// address.
func TestAccess(t *testing.T) {
	// users returns an Access function with an admin, a reader and a user without permissions.
	// Anonymous requests get the given role.
	users := func(open Role) func(user, password string) Visitor {
		return func(user, password string) Visitor {
			switch {
			case user == "":
				return Visitor{Role: open}
			case user == "admin" && password == "secret":
				return Visitor{Role: RoleAdmin}
			case user == "default" && password == "word":
				return Visitor{Role: RoleReader}
			case user == "app" && password == "word":
				return Visitor{Role: RoleUser}
			}
			return Visitor{}
		}
	}
	const (
		ok           = http.StatusOK
		unauthorized = http.StatusUnauthorized
		forbidden    = http.StatusForbidden
		local        = "127.0.0.1:5000"
		mapped       = "[::ffff:127.0.0.1]:5000"
		remote       = "192.0.2.9:5000"
	)
	for _, test := range []struct {
		name           string
		access         func(user, password string) Visitor
		user, password string
		peer           string
		page, pprof    int
	}{
		{"open to admins, mapped", users(RoleAdmin), "", "", mapped, ok, ok},
		{"open to readers", users(RoleReader), "", "", local, ok, unauthorized},
		{"open to admins, here", users(RoleAdmin), "", "", local, ok, ok},
		{"open to admins, elsewhere", users(RoleAdmin), "", "", remote, ok, unauthorized},
		{"closed, nobody", users(RoleNobody), "", "", local, unauthorized, unauthorized},
		{"closed, wrong password", users(RoleNobody), "admin", "word", local, unauthorized, unauthorized},
		{"closed, unknown user", users(RoleNobody), "root", "secret", local, unauthorized, unauthorized},
		{"closed, empty user", users(RoleNobody), "", "secret", local, unauthorized, unauthorized},
		{"open, empty user", users(RoleAdmin), "", "secret", local, unauthorized, unauthorized},
		{"closed, reader", users(RoleNobody), "default", "word", remote, ok, forbidden},
		{"closed, a user without rights", users(RoleNobody), "app", "word", local, forbidden, forbidden},
		{"closed, admin", users(RoleNobody), "admin", "secret", remote, ok, ok},
	} {
		t.Run(test.name, func(t *testing.T) {
			cfg := config(newFakeNode())
			cfg.Access = test.access
			s := New(cfg)
			for path, want := range map[string]int{
				"/": test.page, "/live": test.page, "/metrics": test.page,
				"/debug/pprof/": test.pprof, "/debug/pprof/symbol": test.pprof,
				"/debug/pprof/goroutine": test.pprof, "/debug/pprof/profile?seconds=0.001": test.pprof,
				"/healthz": ok, "/readyz": ok, "/page.css": ok,
			} {
				if path == "/debug/pprof/profile?seconds=0.001" && want == ok {
					continue // TestProfile covers a successful CPU profile
				}
				r := httptest.NewRequest(http.MethodGet, "http://localhost"+path, http.NoBody)
				if test.user+test.password != "" {
					r.SetBasicAuth(test.user, test.password)
				}
				w := serveRequest(s, r, test.peer, "127.0.0.1:8379")
				if w.Code != want {
					t.Errorf("%s: status %d, want %d", path, w.Code, want)
				}
				if challenged := w.Header().Get("WWW-Authenticate") != ""; challenged != (w.Code == unauthorized) {
					t.Errorf("%s: status %d, challenged %v", path, w.Code, challenged)
				}
			}
		})
	}
}

func TestBadCredentials(t *testing.T) {
	cfg := config(newFakeNode())
	cfg.Access = func(user, _ string) Visitor {
		if user != "" {
			t.Errorf("Access was called for user %q", user)
		}
		return Visitor{}
	}
	s := New(cfg)
	for _, header := range []string{"Basic", "Basic !!!", "Basic Zm9v", "Bearer abc", "basic  Og==", "Digest x"} {
		r := httptest.NewRequest(http.MethodGet, "http://localhost/", http.NoBody)
		r.Header.Set("Authorization", header)
		if w := serveRequest(s, r, "127.0.0.1:5000", "127.0.0.1:8379"); w.Code != http.StatusUnauthorized {
			t.Errorf("%q: status %d", header, w.Code)
		}
	}
}

// The status page lists only the keys that the user has permission to see.
func TestPageShowsOnlyPermittedKeys(t *testing.T) {
	node := newFakeNode()
	for i := range 50 {
		node.asked = append(node.asked, activity.Top{Bucket: fmt.Sprintf("other:%02d", i), Count: 100}, activity.Top{Bucket: fmt.Sprintf("mine:%02d", i), Count: 50})
	}
	cfg := config(node)
	cfg.Access = func(user, _ string) Visitor {
		if user == "some" {
			return Visitor{Role: RoleReader, Sees: func(key string) bool { return strings.HasPrefix(key, "mine:") }}
		}
		return Visitor{Role: RoleReader}
	}
	s := New(cfg)
	for user, want := range map[string][]string{
		"some": {"mine:00", "mine:01", "mine:09"},
		"all":  {"other:00", "other:09"},
	} {
		r := newRequest("/live?view=clients", "localhost")
		r.SetBasicAuth(user, "x")
		page := serveRequest(s, r, "127.0.0.1:5000", "127.0.0.1:8379").Body.String()
		for _, key := range want {
			if !strings.Contains(page, ">"+key+"<") {
				t.Errorf("%s is not shown %s", user, key)
			}
		}
		if n := len(namesIn(page)); n != topShown {
			t.Errorf("%s is shown %d keys", user, n)
		}
		if user == "some" && strings.Contains(page, "other:") {
			t.Error("the page shows a key that the user may not see")
		}
	}
}
