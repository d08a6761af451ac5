package cli_test

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// expectHealth runs rlserver health, and checks its exit code and a part of its output.
func expectHealth(t *testing.T, env []string, args string, exit int, want string) {
	t.Helper()
	cmd := harness.ServerCommand(t, strings.Fields("health --timeout 20s "+args)...)
	cmd.Env = append(cmd.Env, env...)
	if got := servertest.Run(t, cmd); got.Exit != exit || !strings.Contains(got.Stdout+got.Stderr, want) {
		t.Errorf("%s health %s: got %+v, want exit %d and %q", env, args, got, exit, want)
	}
}

func TestHealth(t *testing.T) {
	addr := harness.StartServer(t, "--password", "not-for-health").AdminAddr
	_, port, _ := net.SplitHostPort(addr)
	silent := servertest.Listen(t)
	defer silent.Close()
	expectHealth(t, []string{"RLSERVER_ADMIN_ADDR=" + addr}, "--ready", 0, "ok\n")
	for _, test := range []struct {
		args string
		exit int
		want string
	}{
		{"--admin-addr " + addr, 0, "ok\n"},
		{"--admin-addr 0.0.0.0:" + port + " --password-file nosuch", 0, "ok\n"},
		{"--admin-addr [::]:" + port, 0, "ok\n"},
		{"--config " + servertest.WriteFile(t, "rlserver.conf", "admin-addr :"+port), 0, "ok\n"},
		{"--admin-tls --admin-addr " + addr, 1, "HTTP response to HTTPS client"},
		{"--timeout 50ms --admin-addr " + silent.Addr().String(), 1, "Timeout exceeded"},
		{"--timeout 0", 1, "--timeout must be more than 0"},
		{"--admin-addr=", 1, "--admin-addr is empty"},
		{"--admin-addr 127.0.0.1:0", 1, "with a fixed port"},
		{"--nosuch", 1, "rlserver health --help lists the flags"},
	} {
		expectHealth(t, nil, test.args, test.exit, test.want)
	}
}

// A node without a cluster is alive, but not ready.
func TestHealthOfUnreadyNode(t *testing.T) {
	addr := servertest.FreeAddr(t)
	server := servertest.Start(t, harness.ServerCommand(t, "--addr", "127.0.0.1:0", "--admin-addr", addr,
		"--cluster-secret-file", servertest.WriteFile(t, "secret", "a-secret-of-at-least-16-bytes")))
	servertest.Eventually(t, "the node is alive", func() bool {
		return servertest.Run(t, harness.ServerCommand(t, "health", "--admin-addr", addr)).Exit == 0
	})
	expectHealth(t, nil, "--ready --admin-addr "+addr, 1, "/readyz answers 503: ")
	if err := server.Cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-server.Exited
	expectHealth(t, nil, "--admin-addr "+addr, 1, "connection refused")
}

func TestHealthOverTLS(t *testing.T) {
	authority := servertest.NewAuthority(t, "authority")
	files := authority.Files(t)
	flags := "--admin-tls --tls-cert " + files.Cert + " --tls-key " + files.Key
	expectHealth(t, nil, flags+" --admin-addr "+harness.StartServer(t, strings.Fields(flags)...).AdminAddr, 0, "ok\n")

	flags += " --tls-ca " + files.CA
	flags += " --admin-addr " + harness.StartServer(t, strings.Fields(flags)...).AdminAddr
	clientFlags := func(signer *servertest.Authority) string {
		cert, key := servertest.KeyPair(t, signer, &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
		return " --cert " + servertest.WriteFile(t, "client.crt", string(cert)) + " --key " + servertest.WriteFile(t, "client.key", string(key))
	}
	expectHealth(t, nil, flags+clientFlags(authority), 0, "ok\n")
	expectHealth(t, nil, flags+clientFlags(servertest.NewAuthority(t, "other")), 1, "/healthz")

	optional := []string{"RLSERVER_CERT_OPTIONAL=true"}
	expectHealth(t, optional, flags+clientFlags(authority), 0, "ok\n")
	for _, unusable := range []string{clientFlags(servertest.NewAuthority(t, "other")), " --cert nosuch --key nosuch"} {
		expectHealth(t, optional, flags+unusable, 0, "refuses the client certificate")
		expectHealth(t, optional, flags+unusable+" --ready", 1, "")
	}
	expectHealth(t, optional, flags+" --admin-addr "+servertest.FreeAddr(t), 1, "connection refused")

	// Without --cert, the check presents the server's certificate, which must then allow that use.
	cert, key := servertest.KeyPair(t, authority, &x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	servertest.ReplaceFile(t, files.Cert, cert)
	servertest.ReplaceFile(t, files.Key, key)
	expectHealth(t, nil, flags, 0, "ok\n")
}

func TestOptionalCertificateHidesNoHang(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	server.TLS = &tls.Config{ClientAuth: tls.RequestClientCert}
	server.StartTLS()
	defer server.Close()
	expectHealth(t, nil, "--cert-optional --timeout 200ms --admin-tls --admin-addr "+server.Listener.Addr().String(), 1, "exceeded")
}
