package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestClusterWatch(t *testing.T) {
	s := harness.StartServer(t)
	got := servertest.Run(t, harness.ServerCommand(t, "cluster", "watch", "--addr", s.Addr))
	if got.Exit != 0 || !strings.Contains(got.Stdout, "0 of 0 slots moved\nrebalance is on, this node has 16384 slots\n") {
		t.Errorf("%+v", got)
	}
	viaURL := servertest.Run(t, harness.ServerCommand(t, "cluster", "watch", "--url", "http://"+s.AdminAddr))
	if viaURL.Exit != 0 || viaURL.Stdout != got.Stdout {
		t.Errorf("with --url: %+v", viaURL)
	}
	dir, secret := harness.MakeCerts(t), servertest.WriteFile(t, "secret", "watch-password\n")
	file := func(name string) string { return filepath.Join(dir, name) }
	s = harness.StartServer(t, "--tls-addr", "127.0.0.1:0", "--tls-cert", file("server.crt"), "--tls-key", file("server.key"),
		"--tls-ca", file("ca.crt"), "--password-file", secret)
	got = servertest.Run(t, harness.ServerCommand(t, "cluster", "watch", "--addr", s.TLSAddr, "--user", "default", "--password-file", secret,
		"--ca", file("ca.crt"), "--cert", file("client.crt"), "--key", file("client.key")))
	if got.Exit != 0 || !strings.Contains(got.Stdout, "0 of 0 slots moved") {
		t.Errorf("over TLS: %+v", got)
	}
	for want, flags := range map[string][]string{
		"--url excludes --addr":                                  {"--addr", s.Addr, "--url", "http://" + s.AdminAddr},
		": check --user and --password-file":                     {"--addr", s.Addr},
		": if this is a TLS address, add --tls":                  {"--addr", s.TLSAddr},
		": set --ca to the CA file for the server's certificate": {"--addr", s.TLSAddr, "--tls"},
	} {
		got := servertest.Run(t, harness.ServerCommand(t, append([]string{"cluster", "watch"}, flags...)...))
		if got.Exit != 1 || !strings.Contains(got.Stderr, want) {
			t.Errorf("%q: %+v", flags, got)
		}
	}
	got = servertest.Run(t, harness.ServerCommand(t, "cluster", "watch", "--addr", "127.0.0.1:1"))
	if got.Exit != 1 || !strings.Contains(got.Stderr, "127.0.0.1:1") {
		t.Errorf("nobody there: %+v", got)
	}
}

func TestClusterWatchRefusesAGateway(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "n1").Start(t, append(withGateways(t), "--bootstrap-expect", "1")...)
	n.ExpectReady(t)
	got := harness.Run(t, "cluster", "watch", "--addr", startGateway(t, "g1", n).Addr)
	if got.Exit != 1 || !strings.Contains(got.Stderr, "connect to a member") {
		t.Errorf("%+v", got)
	}
}
