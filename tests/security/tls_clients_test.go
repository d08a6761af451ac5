package security_test

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestRenewedPairs checks that a second run of scripts/make-certs in the same directory replaces the
// server's key and keeps the permissions of the key file.
func TestRenewedPairs(t *testing.T) {
	dir := harness.MakeCerts(t)
	key := filepath.Join(dir, "server.key")
	before, err := os.ReadFile(key)
	if err := errors.Join(err, os.Chmod(key, 0o640)); err != nil {
		t.Fatal(err)
	}
	if made := servertest.Run(t, exec.Command("../../scripts/make-certs", dir)); made.Exit != 0 {
		t.Fatalf("%+v", made)
	}
	after, err := os.ReadFile(key)
	if err != nil || bytes.Equal(before, after) {
		t.Errorf("the key is not renewed: %v", err)
	}
	if info, err := os.Stat(key); err != nil || info.Mode() != 0o640 {
		t.Errorf("%v %v", info.Mode(), err)
	}
}

// TestClientsOverTLS checks that popular clients can connect with a client certificate and a
// password. It also checks that redis-cli is rejected if either is missing.
func TestClientsOverTLS(t *testing.T) {
	dir := harness.MakeCerts(t)
	file := func(name string) string { return filepath.Join(dir, name) }
	s := harness.StartServer(t, "--tls-addr", "127.0.0.1:0", "--tls-cert", file("server.crt"), "--tls-key", file("server.key"),
		"--tls-ca", file("ca.crt"), "--password", "app-pw")
	_, port, err := net.SplitHostPort(s.TLSAddr)
	if err != nil {
		t.Fatal(err)
	}
	ours := []string{"127.0.0.1", port, file("ca.crt"), file("client.crt"), file("client.key"), "app-pw"}
	nodeModules, err := filepath.Abs("../clients/node/node_modules")
	if err != nil {
		t.Fatal(err)
	}
	redisCLI := []string{"redis-cli", "-h", "127.0.0.1", "-p", port, "--tls", "--cacert", file("ca.crt")}
	withPair := append(redisCLI, "--cert", file("client.crt"), "--key", file("client.key"))
	for _, test := range []struct {
		name    string
		probe   []string
		command []string
		stdin   string
		want    string
	}{
		{
			"redis-cli",
			[]string{"redis-cli", "--version"},
			append(withPair, "--no-auth-warning", "-a", "app-pw", "RL.ALLOW", "user:7", "10", "1h"), "", "1\n10\n9\n",
		},
		{
			"redis-cli without its certificate",
			[]string{"redis-cli", "--version"},
			append(redisCLI, "--no-auth-warning", "-a", "app-pw", "RL.ALLOW", "user:7", "10", "1h"), "", "!Error",
		},
		{
			"redis-cli without a password",
			[]string{"redis-cli", "--version"},
			append(withPair, "RL.ALLOW", "user:7", "10", "1h"), "", "NOAUTH Authentication required.",
		},
		{
			"openssl s_client",
			[]string{"openssl", "version"},
			[]string{
				"openssl", "s_client", "-quiet", "-verify_return_error", "-connect", s.TLSAddr, "-CAfile", file("ca.crt"),
				"-cert", file("client.crt"), "-key", file("client.key"), "-verify_ip", "127.0.0.1",
			},
			harness.Encode("AUTH app-pw") + harness.Encode("RL.ALLOW user:7 10 1h") + harness.Encode("QUIT"), "+OK\r\n*5\r\n:1\r\n:10\r\n:9\r\n",
		},
		{
			"redis-py",
			[]string{"/usr/bin/python3", "-c", "import redis"},
			append([]string{"/usr/bin/python3", "testdata/tls.py"}, ours...), "", "1 10 9\n",
		},
		{
			"node-redis",
			[]string{"test", "-d", filepath.Join(nodeModules, "redis-6")},
			append([]string{"node", "testdata/tls.cjs"}, ours...), "", "1 10 9\n",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			servertest.Need(t, test.probe...)
			admin := harness.Dial(t, s.Addr, nil)
			admin.Expect(t, "AUTH app-pw", "+OK")
			admin.Expect(t, "RL.REFUND user:7 10", "")
			cmd := exec.Command(test.command[0], test.command[1:]...)
			cmd.Stdin = strings.NewReader(test.stdin)
			cmd.Env = append(os.Environ(), "NODE_PATH="+nodeModules, "REDISCLI_AUTH=")
			got := servertest.Run(t, cmd)
			if refused, ok := strings.CutPrefix(test.want, "!"); ok {
				if got.Exit == 0 || !strings.Contains(got.Stderr, refused) {
					t.Errorf("it came in: %+v", got)
				}
			} else if !strings.HasPrefix(got.Stdout, test.want) {
				t.Errorf("got %+v, want %q", got, test.want)
			}
		})
	}
}
