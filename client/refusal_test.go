package client_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/client/grpclimit"
	"github.com/rlserver/rlserver/client/httplimit"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestRefusalIsNoOutage(t *testing.T) {
	t.Parallel()
	ours, other := servertest.NewAuthority(t, "ours"), servertest.NewAuthority(t, "other")
	users := servertest.WriteFile(t, "users", "user default on >right ~* +@all\nuser reader on >right ~* +@read\n")
	secure := servertest.FreeAddr(t)
	plain := newServer(t, append(ours.Files(t).Flags(true), "--tls-addr", secure, "--acl-file", users)...).addr
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	pinned := ours.ClientConfig(ours.Client(t))
	pinned.VerifyConnection = func(tls.ConnectionState) error { return errors.New("not the pinned key") }

	for _, tc := range []struct {
		name, addr, user, password string
		tls                        *tls.Config
	}{
		{"wrong password", plain, "", "wrong", nil},
		{"no password", plain, "", "", nil},
		{"no permission", plain, "reader", "right", nil},
		{"untrusted server", secure, "", "right", other.ClientConfig(ours.Client(t))},
		{"own verification", secure, "", "right", pinned},
		{"no client certificate", secure, "", "right", ours.ClientConfig()},
		{"untrusted client", secure, "", "right", servertest.ForceCertificate(ours.ClientConfig(), other.Client(t))},
		{"TLS to a plain port", plain, "", "right", ours.ClientConfig()},
		{"plain text to a TLS port", secure, "", "right", nil},
		{"a web server", web.Listener.Addr().String(), "", "right", nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			addrs := []string{servertest.FreeAddr(t), tc.addr} // a node that is down must not hide the refusal
			expectRefusal(t, newClient(t, client.Options{
				Addrs: addrs, Username: tc.user, Password: tc.password, TLS: tc.tls, Fallback: client.Open,
			}))
		})
	}
}

// expectRefusal checks that every way to ask returns ErrAccess, and that the middleware calls no handler.
func expectRefusal(t *testing.T, c *client.Client) {
	t.Helper()
	ctx, limit, request := soon(t), client.PerSecond(100), client.Request{Client: "k"}
	errorOf := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"Allow":        errorOf(c.Allow(ctx, "k", limit)),
		"Prefetch":     errorOf(c.Allow(ctx, "k", limit, client.Prefetch())),
		"Check":        errorOf(c.Check(ctx, request)),
		"Wait":         errorOf(c.Wait(ctx, "k", limit, client.OnError(client.Local))),
		"WaitCheck":    errorOf(c.WaitCheck(ctx, request, client.OnError(client.Open))),
		"Reserve":      errorOf(c.Reserve(ctx, "k", limit, 1)),
		"ReserveCheck": errorOf(c.ReserveCheck(ctx, request, 1)),
		"Pause":        c.Pause(ctx, "paused", limit, limit.Window),
	} {
		if !errors.Is(err, client.ErrAccess) || errors.Is(err, client.ErrUnavailable) {
			t.Errorf("%s: %v, want only ErrAccess", name, err)
		}
	}

	w := httptest.NewRecorder()
	httplimit.Middleware(c, httplimit.Rule{})(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	if w.Code != http.StatusInternalServerError {
		t.Errorf("httplimit: status %d, want 500", w.Code)
	}
	handler := func(context.Context, any) (any, error) { return "served", nil }
	_, err := grpclimit.UnaryServer(c, grpclimit.Rule{})(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/a.B/C"}, handler)
	if status.Code(err) != codes.Internal {
		t.Errorf("grpclimit: %v, want Internal", err)
	}
}

// TestRevokedPassword takes the password from one server after the other.
func TestRevokedPassword(t *testing.T) {
	t.Parallel()
	var servers [2]*server
	var files [2]string
	for i := range servers {
		files[i] = servertest.WriteFile(t, "password", "old-password")
		servers[i] = newServer(t, "--password-file", files[i])
	}
	change := func(i int, password string) {
		servertest.ReplaceFile(t, files[i], []byte(password))
		servers[i].signal(t, syscall.SIGHUP)
		eventually(t, "the reload", func() bool {
			c := newClient(t, client.Options{Addrs: []string{servers[i].addr}, Password: password})
			defer c.Close()
			return c.NodesUp() == 1
		})
	}
	c := newClient(t, client.Options{Addrs: []string{servers[0].addr, servers[1].addr}, Password: "old-password"})
	held, err := c.Reserve(t.Context(), "held", client.PerHour(100), 1)
	if err != nil {
		t.Fatal(err)
	}
	change(0, "new-password")
	second := newClient(t, client.Options{Addrs: []string{servers[0].addr, servers[1].addr}, Password: "old-password"})
	for key := range 20 {
		if d, err := second.Allow(t.Context(), strconv.Itoa(key), client.PerHour(1)); err != nil || d.Source != client.Counted {
			t.Errorf("while one server accepts the password: %+v, %v", d, err)
		}
	}
	change(1, "new-password")
	// A call that is under way when the server closes its connection falls back, because it may have been charged.
	eventually(t, "the loss of both connections", func() bool {
		_, err := c.Allow(t.Context(), "k", client.PerHour(1), client.Peek())
		return errors.Is(err, client.ErrAccess) && c.NodesUp() == 0
	})
	expectRefusal(t, c)
	if _, err := held.Settle(t.Context(), 1); !errors.Is(err, client.ErrAccess) {
		t.Errorf("Settle: %v, want ErrAccess", err)
	}
	change(0, "old-password")
	eventually(t, "a new connection", func() bool { return c.NodesUp() == 1 })
	if d := timedAllow(t, c); d.Source != client.Counted {
		t.Errorf("after the password has come back: %+v", d)
	}
}

// TestOneNodeRefuses checks that the other nodes decide the keys of a node that has lost the password. Nodes that
// redirect cannot, so these keys get an error.
func TestOneNodeRefuses(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	for name, redirect := range map[string]bool{"forwarding": false, "redirecting": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := servertest.WriteFile(t, "password", "old-password")
			nodes := newCluster(t, "--password-file", file, "--redirect="+strconv.FormatBool(redirect))
			c := newClient(t, client.Options{Addrs: []string{nodes[0].addr, nodes[1].addr, nodes[2].addr}, Password: "old-password"})
			bucket := client.Bucket{}
			ask := func() (client.Decision, error) { return c.Allow(t.Context(), bucket.Key, client.PerHour(1_000_000)) }
			eventually(t, "a key of the third node", func() bool {
				bucket.Key = rand.Text()
				_, _ = ask()
				usage, _, _ := c.Inspect(t.Context(), bucket)
				return usage.Owner == "n3"
			})
			servertest.ReplaceFile(t, file, []byte("new-password"))
			nodes[2].signal(t, syscall.SIGHUP)
			eventually(t, "the refusal", func() bool {
				_, _ = ask()
				return c.IsRefusedBy(nodes[2].addr)
			})
			d, err := ask()
			counted := err == nil && d.Source == client.Counted
			if counted == redirect || errors.Is(err, client.ErrAccess) != redirect {
				t.Errorf("%+v, %v", d, err)
			}
		})
	}
}
