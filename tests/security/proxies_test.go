package security_test

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestProxyUsers checks that --http-addr and --grpc-addr have the users of Redis clients, and that a
// reload applies to open connections.
func TestProxyUsers(t *testing.T) {
	const others = "user other on >secret-1 ~other:* +@decide\nuser viewer on >secret-1 ~* +@read\n"
	acl := servertest.WriteFile(t, "acl", others+"user proxy on >secret-1 ~envoy:edge +@decide\n")
	s := harness.StartServer(t, harness.ProxyFlags("--acl-file", acl)...)
	var callers []*harness.Caller
	for _, protocol := range harness.Protocols() {
		c := s.NewCaller(t, protocol, nil)
		callers = append(callers, c)
		for _, test := range []struct {
			user, password string
			want           int
		}{
			{"", "", http.StatusUnauthorized},
			{"proxy", "secret-2", http.StatusUnauthorized},
			{"viewer", "secret-1", http.StatusForbidden},
			{"other", "secret-1", http.StatusForbidden},
			{"proxy", "secret-1", http.StatusOK},
		} {
			c.User, c.Password = test.user, test.password
			c.Expect(t, test.want)
		}
		line := s.ExpectLog(t, "authentication failed")
		if line["user"] != "proxy" || line["listener"] != protocol+"-addr" || !strings.HasPrefix(harness.LogField(line, "addr"), "127.0.0.1:") {
			t.Errorf("logged %v", line)
		}
	}
	_, metrics := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "viewer", "secret-1")
	harness.ExpectMetrics(t, metrics, `rlserver_auth_failures_total{door="http-addr"} 1`, `rlserver_auth_failures_total{door="grpc-addr"} 1`)
	if status, body := servertest.HTTPGet(t, "http://"+s.HTTPAddr+"/healthcheck", "", ""); status != http.StatusOK {
		t.Errorf("/healthcheck without a password: %d %s", status, body)
	}

	servertest.ReplaceFile(t, acl, []byte(others+"user proxy on >secret-2 ~envoy:edge +@decide\n"))
	s.Signal(t, syscall.SIGHUP)
	s.ExpectLog(t, "users reloaded")
	for _, c := range callers {
		c.Expect(t, http.StatusUnauthorized)
		c.Password = "secret-2"
		c.Expect(t, http.StatusOK)
	}
	if strings.Contains(s.Log.String(), "secret-") {
		t.Errorf("a password is in the log:\n%s", s.Log)
	}
}

func TestProxyTLS(t *testing.T) {
	ca, other := servertest.NewAuthority(t, "CA"), servertest.NewAuthority(t, "another CA")
	for _, mutual := range []bool{false, true} {
		t.Run(fmt.Sprint("mutual ", mutual), func(t *testing.T) {
			s := harness.StartServer(t, append(ca.Files(t).Flags(mutual), harness.ProxyFlags("--http-tls", "--grpc-tls")...)...)
			refused := []*tls.Config{nil}
			if mutual {
				refused = append(refused, ca.ClientConfig(), servertest.ForceCertificate(ca.ClientConfig(), other.Client(t)))
			}
			for _, protocol := range harness.Protocols() {
				s.NewCaller(t, protocol, ca.ClientConfig(ca.Client(t))).Expect(t, http.StatusOK)
				if !mutual {
					s.NewCaller(t, protocol, ca.ClientConfig()).Expect(t, http.StatusOK)
				}
				for i, config := range refused {
					if status, _ := s.NewCaller(t, protocol, config).Decide(); status == http.StatusOK {
						t.Errorf("%s: client %d got a decision", protocol, i)
					}
				}
				servertest.Eventually(t, "the count of failed handshakes", func() bool {
					_, metrics := servertest.HTTPGet(t, "http://"+s.AdminAddr+"/metrics", "", "")
					return strings.Contains(metrics, fmt.Sprintf("rlserver_tls_handshake_failures_total{door=\"%s-addr\"} %d\n", protocol, len(refused)))
				})
			}
			if line := s.ExpectLog(t, "TLS handshake failed"); line["listener"] != "http-addr" {
				t.Errorf("logged %v", line)
			}
			if _, body := servertest.HTTPGet(t, "http://"+s.HTTPAddr+"/healthcheck", "", ""); !strings.Contains(body, "--http-tls") {
				t.Errorf("plain HTTP got %q", body)
			}
		})
	}
}

// TestProxyConnectionsPerAddress checks that a connection counts against --max-clients-per-addr
// until it has sent a correct password.
func TestProxyConnectionsPerAddress(t *testing.T) {
	s := harness.StartServer(t, harness.ProxyFlags("--password-file", servertest.WriteFile(t, "secret", "pw\n"), "--max-clients-per-addr", "1")...)
	// An HTTP connection that fails to authenticate is closed, so the first one only connects.
	first := harness.Dial(t, s.HTTPAddr, nil)
	request := func(headers string) {
		t.Helper()
		if _, err := fmt.Fprintf(first, "%sHost: x\r\n\r\n", headers); err != nil {
			t.Fatal(err)
		}
		reply, err := http.ReadResponse(first.Reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		reply.Body.Close()
	}
	request("GET /healthcheck HTTP/1.1\r\n")
	envoy := s.NewCaller(t, "grpc", nil)
	if status, err := envoy.Decide(); err == nil {
		t.Errorf("a second connection got %d", status)
	}
	if line := s.ExpectLog(t, "connection refused"); line["why"] != "per_addr" {
		t.Errorf("logged %v", line)
	}
	request("POST /v1/check HTTP/1.1\r\nAuthorization: Basic ZGVmYXVsdDpwdw==\r\n") // default:pw
	envoy.User, envoy.Password = "default", "pw"
	envoy.Expect(t, http.StatusOK)
	harness.Dial(t, s.Addr, nil).Expect(t, "AUTH pw", "+OK")
}
