package faults_test

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFaultCertificates renews the certificates of the bus (the connections between nodes), and then
// replaces their authority. Open connections survive, and new ones are verified with the new files.
// The bus rejects expired certificates and those issued for Redis clients.
func TestFaultCertificates(t *testing.T) {
	needsMinutes(t)
	dir, next := harness.MakeCerts(t), harness.MakeCerts(t)
	file := func(name string) string { return filepath.Join(dir, name) }
	flags := []string{"--bus-cert", file("member.crt"), "--bus-key", file("member.key"), "--bus-ca", file("authorities.crt"), "--log-level", "debug"}
	first, second := read(t, file("ca.crt")), read(t, filepath.Join(next, "ca.crt"))
	servertest.ReplaceFile(t, file("authorities.crt"), first)
	s := newTestCluster(t, func(_ int, n *harness.Node) { n.SecretFile = "" }, flags...)
	s.policy(t, strictly)
	load := call(t, s.Nodes, 6, "RL.CHECK anybody")

	beside := &harness.Node{Name: "gateway", Dir: "no directory is needed"}
	beside.Start(t, "--role", "gateway", "--join", s.Nodes[1].BusAddr,
		"--bus-cert", file("gateway.crt"), "--bus-key", file("gateway.key"), "--bus-ca", file("ca.crt")).ExpectReady(t)
	harness.Dial(t, beside.Addr, nil).Expect(t, "RL.ALLOW k 9 1h", "[:1 :9 :8 :0 :400000]")

	expired, key := servertest.KeyPair(t, authorityOf(t, dir), &x509.Certificate{
		Subject:   pkix.Name{OrganizationalUnit: []string{bus.MarkMember}},
		NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	})
	expectRejectedCert(t, s.Nodes[0], read(t, file("client.crt")), read(t, file("client.key")), "states no role")
	expectRejectedCert(t, s.Nodes[0], expired, key, "certificate has expired")
	was, wasKey := read(t, file("member.crt")), read(t, file("member.key"))

	ended := s.closedBusConns()
	for _, step := range []struct {
		what string
		do   func()
	}{
		{"new pairs", func() {
			if made := servertest.Run(t, exec.Command("../../scripts/make-certs", dir)); made.Exit != 0 {
				t.Fatalf("%+v", made)
			}
		}},
		{"a second authority", func() { servertest.ReplaceFile(t, file("authorities.crt"), slices.Concat(first, second)) }},
		{"pairs of the second authority", func() {
			servertest.ReplaceFile(t, file("member.crt"), read(t, filepath.Join(next, "member.crt")))
			servertest.ReplaceFile(t, file("member.key"), read(t, filepath.Join(next, "member.key")))
		}},
		{"no first authority", func() { servertest.ReplaceFile(t, file("authorities.crt"), second) }},
	} {
		step.do()
		for _, n := range s.Nodes {
			n.Signal(t, syscall.SIGHUP) // otherwise the reload takes up to two seconds
			n.ExpectLog(t, "certificates reloaded")
		}
		if now := s.closedBusConns(); now != ended {
			t.Errorf("%s: %d connections of the bus ended", step.what, now-ended)
		}
	}
	expectRejectedCert(t, s.Nodes[0], was, wasKey, "signed by unknown authority")
	load.stopAndCheck(t, true)

	late := s.Nodes[2]
	late.Kill(t)
	servertest.Eventually(t, "the log reports closed connections", func() bool { return s.closedBusConns() > ended })
	late.Start(t).ExpectReady(t)
	harness.WaitBalanced(t, s.Nodes)

	late.Signal(t, syscall.SIGTERM)
	if err := late.Wait(t); err != nil {
		t.Error(err)
	}
	servertest.ReplaceFile(t, file("member.crt"), expired)
	servertest.ReplaceFile(t, file("member.key"), key)
	late.Start(t).ExpectExit(t, "member.crt is valid from ")
}

// TestBusCertificateMistakes checks that invalid bus certificates are reported before
// the server starts.
func TestBusCertificateMistakes(t *testing.T) {
	dir := harness.MakeCerts(t)
	flags := func(name string, more ...string) []string {
		file := filepath.Join(dir, name)
		return append([]string{"--bus-cert", file + ".crt", "--bus-key", file + ".key", "--bus-ca", filepath.Join(dir, "ca.crt")}, more...)
	}
	for _, test := range []struct {
		flags []string
		want  string // expected error text; empty if the flags are valid
	}{
		{flags("member", "--bootstrap-expect", "1", "--redirect"), ""},
		{flags("gateway", "--role", "gateway", "--join", "127.0.0.1:1"), ""},
		{flags("member")[:4], "--bus-cert, --bus-key and --bus-ca must be set together"},
		{flags("member", "--cluster-secret-file", "secret"), "--bus-cert cannot be combined with --cluster-secret-file"},
		{flags("gateway"), "gateway.crt is a gateway certificate, but --role server needs a member certificate"},
		{flags("member", "--role", "gateway", "--join", "127.0.0.1:1"), "member.crt is a member certificate, but --role gateway needs a gateway certificate"},
		{flags("client"), "the certificate states no role: it needs rlserver:member or rlserver:gateway"},
		{flags("missing"), "missing.crt: no such file"},
	} {
		got := servertest.Run(t, harness.ServerCommand(t, append([]string{"check"}, test.flags...)...))
		if (got.Exit == 0) != (test.want == "") || !strings.Contains(got.Stderr, test.want) {
			t.Errorf("%q: got %+v, want %s", test.flags, got, test.want)
		}
	}
}

// closedBusConns returns the number of bus connections that have closed.
func (s *testCluster) closedBusConns() (sum int) {
	for _, n := range s.Nodes {
		sum += strings.Count(n.Log.String(), `"bus connection ended"`)
	}
	return sum
}

// expectRejectedCert connects to a node's bus with a certificate. The node must reject it
// and log the reason.
func expectRejectedCert(t *testing.T, n *harness.Node, cert, key []byte, why string) {
	t.Helper()
	own, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", n.BusAddr, &tls.Config{
		Certificates: []tls.Certificate{own}, InsecureSkipVerify: true, NextProtos: []string{"rlserver-bus"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = conn.Read(make([]byte, 1)) // TLS 1.3 reports a rejected certificate at the first read
	if err == nil || !strings.Contains(err.Error(), "remote error: tls: ") {
		t.Errorf("a stranger is told %v", err)
	}
	if line := n.ExpectLog(t, "bus connection refused"); !strings.Contains(harness.LogField(line, "err"), why) {
		t.Errorf("it was refused as %v, want %s", line, why)
	}
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// authorityOf loads the authority that make-certs wrote to a folder.
func authorityOf(t *testing.T, dir string) *servertest.Authority {
	t.Helper()
	both, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	if err != nil {
		t.Fatal(err)
	}
	return &servertest.Authority{Cert: both.Leaf, Key: both.PrivateKey.(*ecdsa.PrivateKey)}
}
