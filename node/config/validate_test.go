package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// A listener on the network requires a password or a client certificate.
func TestProtectedMode(t *testing.T) {
	files := servertest.NewAuthority(t, "CA").Files(t)
	pair := []string{"--tls-cert", files.Cert, "--tls-key", files.Key}
	mutual := append(pair, "--tls-ca", files.CA)
	password := []string{"--password", "secret"}
	open := []string{"--acl-file", servertest.WriteFile(t, "open", "user default on nopass ~* +@decide\nuser ops on >pw ~* +@all\n")}
	closed := []string{"--acl-file", servertest.WriteFile(t, "closed", "user app on >pw ~* +@all\n")}
	for _, test := range []struct {
		name string
		args [][]string
		want string // part of the error; empty if the settings are valid
	}{
		{"the default", nil, ""},
		{"IPv6 loopback", [][]string{{"--addr", "[::1]:0"}}, ""},
		{"all of 127", [][]string{{"--addr", "127.1.2.3:0"}}, ""},
		{"a name", [][]string{{"--addr", "localhost:0"}}, ""},
		{"network", [][]string{{"--addr", "0.0.0.0:0"}}, "--addr 0.0.0.0:0 would be open to the network"},
		{"every address", [][]string{{"--addr", ":0"}}, "--addr :0 would be open"},
		{"every address of IPv6", [][]string{{"--addr", "[::]:0"}}, "--addr [::]:0 would be open"},
		{"private network", [][]string{{"--addr", "10.0.0.1:0"}}, "would be open"},
		{"another name", [][]string{{"--addr", "example.com:0"}}, "would be open"},
		{"network, password", [][]string{{"--addr", ":0"}, password}, ""},
		{"network, password of admin alone", [][]string{{"--addr", ":0", "--admin-password", "x"}}, "would be open"},
		{"network, ACL", [][]string{{"--addr", ":0"}, closed}, ""},
		{"network, ACL that lets everybody in", [][]string{{"--addr", ":0"}, open}, "would be open"},
		{"network, TLS beside it", [][]string{{"--addr", ":0", "--tls-addr", ":0"}, mutual}, "--addr :0 would be open"},
		{"network over TLS", [][]string{{"--tls-addr", ":0"}, pair}, "--tls-addr :0 would be open"},
		{"network over TLS, password", [][]string{{"--tls-addr", ":0"}, pair, password}, ""},
		{"network over mutual TLS", [][]string{{"--tls-addr", ":0"}, mutual}, ""},
		{"only TLS", [][]string{{"--addr", "", "--tls-addr", ":0"}, mutual}, ""},
		{"nothing", [][]string{{"--addr", ""}}, "--addr and --tls-addr are both empty"},
		{"HTTP to the network", [][]string{{"--admin-addr", ":0"}}, "--admin-addr :0 would be open"},
		{"HTTP to the network, password", [][]string{{"--admin-addr", ":0"}, password}, ""},
		{"HTTP to the network over TLS", [][]string{{"--admin-addr", ":0", "--admin-tls"}, pair}, "--admin-addr :0 would be open"},
		{"HTTP to the network over mutual TLS", [][]string{{"--admin-addr", ":0", "--admin-tls"}, mutual}, ""},
		{"HTTP to the network, only Redis over mutual TLS", [][]string{{"--admin-addr", ":0", "--tls-addr", ":0"}, mutual}, "--admin-addr :0 would be open"},
		{"no HTTP, but over TLS", [][]string{{"--admin-addr", "", "--admin-tls"}, pair}, "--admin-tls needs --admin-addr"},
		{"TLS without a pair", [][]string{{"--tls-addr", ":0"}, password}, "TLS (--tls-addr) needs --tls-cert and --tls-key"},
		{"pair without TLS", [][]string{pair}, "need --tls-addr, --http-tls, --grpc-tls or --admin-tls"},
		{"only decisions over HTTP", [][]string{{"--addr", "", "--http-addr", "localhost:0"}}, ""},
		{"only gRPC", [][]string{{"--addr", "", "--grpc-addr", "localhost:0"}}, ""},
		{"proxies on the network", [][]string{{"--http-addr", ":0"}}, "--http-addr :0 would be open"},
		{"Envoy on the network", [][]string{{"--grpc-addr", ":0"}}, "--grpc-addr :0 would be open"},
		{"both on the network, password", [][]string{{"--http-addr", ":0", "--grpc-addr", ":0"}, password}, ""},
		{"proxies over TLS", [][]string{{"--http-addr", ":0", "--http-tls"}, pair}, "--http-addr :0 would be open"},
		{"both over mutual TLS", [][]string{{"--http-addr", ":0", "--http-tls", "--grpc-addr", ":0", "--grpc-tls"}, mutual}, ""},
		{"mutual TLS, but not for Envoy", [][]string{{"--http-addr", ":0", "--http-tls", "--grpc-addr", ":0"}, mutual}, "--grpc-addr :0 would be open"},
		{"no gRPC, but over TLS", [][]string{{"--grpc-tls"}, pair}, "--grpc-tls needs --grpc-addr"},
		{"gRPC over TLS without a pair", [][]string{{"--grpc-addr", "localhost:0", "--grpc-tls"}}, "TLS (--grpc-tls) needs --tls-cert"},
		{"no port", [][]string{{"--http-addr", "localhost"}}, `--http-addr "localhost" is not a valid host:port`},
		{"one port for both", [][]string{{"--http-addr", "localhost:1", "--grpc-addr", "localhost:1"}}, "--grpc-addr and --http-addr are both localhost:1"},
		{"invalid certificate file", [][]string{{"--tls-addr", "localhost:0", "--tls-cert", files.Key, "--tls-key", files.Key}}, "certificate " + files.Key},
		{"invalid CA file", [][]string{{"--tls-addr", ":0", "--tls-ca", files.Key}, pair}, errNoCertificate.Error()},
		{"missing files", [][]string{{"--tls-addr", ":0", "--tls-cert", "nosuch.crt", "--tls-key", "nosuch.key"}}, "open nosuch.key"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var args []string
			for _, a := range test.args {
				args = append(args, a...)
			}
			_, err := Parse(args, environ(nil))
			if test.want == "" && err != nil {
				t.Fatal(err)
			}
			if test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Fatalf("got %v, want %s", err, test.want)
			}
		})
	}
}

func TestReloadKeepsProxyAddressesProtected(t *testing.T) {
	for _, flag := range []string{"--http-addr", "--grpc-addr"} {
		acl := servertest.WriteFile(t, "acl", "user app on >pw ~* +@decide\n")
		cfg, err := Parse([]string{flag, ":0", "--acl-file", acl}, environ(nil))
		if err != nil {
			t.Fatal(err)
		}
		users := NewUsers(cfg)
		servertest.ReplaceFile(t, acl, []byte("user default on nopass ~* +@decide\n"))
		if err := users.Reload(); err == nil || !strings.Contains(err.Error(), flag+" :0 would be open") || !users.Current().Protected() {
			t.Errorf("%s: got %v", flag, err)
		}
	}
}

func TestRedirectNeedsCluster(t *testing.T) {
	_, err := Parse([]string{"--redirect"}, environ(nil))
	if err == nil || !strings.Contains(err.Error(), "--redirect needs --cluster-secret-file") {
		t.Error(err)
	}
}

func TestFailureZoneIsChecked(t *testing.T) {
	for args, want := range map[string]string{
		"--failure-zone a":                "--failure-zone needs --cluster-secret-file",
		"--failure-zone a --role gateway": "--failure-zone cannot be combined with --role gateway",
		"--failure-zone $(ZONE)":          `hyphens and underscores, got "$(ZONE)"`,
	} {
		if _, err := Parse(strings.Fields(args), environ(nil)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestShutdownDelayIsNotNegative(t *testing.T) {
	_, err := Parse([]string{"--shutdown-delay", "-1s"}, environ(nil))
	if err == nil || !strings.Contains(err.Error(), "must not be negative") {
		t.Errorf("got %v", err)
	}
}

func TestClientLimit(t *testing.T) {
	var got []int
	for _, files := range []int{0, 1, 64, 1024, 1 << 20} {
		got = append(got, clientLimit(files))
	}
	if want := []int{1, 1, 32, 768, 1<<20 - 256}; !slices.Equal(got, want) {
		t.Errorf("got %d, want %d", got, want)
	}
}
