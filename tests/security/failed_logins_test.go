package security_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// scrape fetches /metrics, with basic authentication unless user is empty.
func scrape(t *testing.T, client *http.Client, url, user, password string) (status int, body string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	if user != "" {
		request.SetBasicAuth(user, password)
	}
	answer, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(answer.Body)
	if err := errors.Join(err, answer.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(text)
}

// TestFailedAuthentication checks that the server counts failed logins in its metrics, for both the
// Redis protocol and HTTP. It must log them with the user and address, but without the password.
func TestFailedAuthentication(t *testing.T) {
	const guess = "gu3ss-of-a-password"
	s := harness.StartServer(t, "--password", "app-pw", "--admin-password", "admin-pw")
	for _, row := range []struct{ command, user string }{
		{"AUTH " + guess, "default"},
		{"AUTH admin " + guess, "admin"},
		{"HELLO 3 AUTH no\x01body " + guess, `no\x01body`},
		{"AUTH " + strings.Repeat("n", 500) + " " + guess, strings.Repeat("n", 64)},
	} {
		c := harness.Dial(t, s.Addr, nil)
		c.Expect(t, row.command, "-WRONGPASS invalid username-password pair or user is disabled.")
		line := s.ExpectLog(t, "authentication failed")
		if harness.LogField(line, "user") != row.user || harness.LogField(line, "addr") != c.LocalAddr().String() {
			t.Errorf("%.40q: logged %v", row.command, line)
		}
	}
	url := "http://" + s.AdminAddr
	for _, user := range []string{"admin", "no\x02body"} {
		if status, _ := scrape(t, http.DefaultClient, url, user, guess); status != http.StatusUnauthorized {
			t.Errorf("%q: status %d", user, status)
		}
		line := s.ExpectLog(t, "authentication over HTTP failed")
		if want := strings.ReplaceAll(user, "\x02", `\x02`); harness.LogField(line, "user") != want || !strings.HasPrefix(harness.LogField(line, "addr"), "127.0.0.1:") {
			t.Errorf("%q: logged %v", user, line)
		}
	}
	if status, _ := scrape(t, http.DefaultClient, url, "", ""); status != http.StatusUnauthorized { // a request without credentials does not count as a failed login
		t.Errorf("without a password: status %d", status)
	}
	_, metrics := scrape(t, http.DefaultClient, url, "admin", "admin-pw")
	for _, want := range []string{`rlserver_auth_failures_total{door="redis"} 4`, `rlserver_auth_failures_total{door="http"} 2`} {
		if !strings.Contains(metrics, want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
	if strings.Contains(s.Log.String(), guess) {
		t.Error("a password is in the log")
	}
}

// TestFailedHandshakes checks that the server counts failed TLS handshakes in its metrics, for both
// the Redis protocol and HTTP. It must log the reason and the client's address.
func TestFailedHandshakes(t *testing.T) {
	ca, other := servertest.NewAuthority(t, "CA"), servertest.NewAuthority(t, "another CA")
	s := harness.StartServer(t, append(ca.Files(t).Flags(true), "--admin-tls", "--handshake-timeout", "300ms")...)
	for door, addr := range map[string]string{"TLS handshake failed": s.TLSAddr, "TLS handshake for HTTP failed": s.AdminAddr} {
		for _, row := range []struct {
			name, send string
			config     *tls.Config
			why        string
		}{
			{"no TLS", "PING\r\n", nil, "first record does not look like a TLS handshake"},
			{"no certificate", "", ca.ClientConfig(), "client didn't provide a certificate"},
			{"a foreign certificate", "", servertest.ForceCertificate(ca.ClientConfig(), other.Client(t)), "certificate signed by unknown authority"},
			{"an old version", "", onlyTLS11(ca.ClientConfig(ca.Client(t))), "unsupported versions"},
		} {
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			if row.config != nil {
				_ = tls.Client(conn, row.config).HandshakeContext(t.Context()) // ignore the result: in TLS 1.3, a client sees its rejection only later
			} else if _, err := io.WriteString(conn, row.send); err != nil {
				t.Fatal(err)
			}
			line := s.ExpectLog(t, door)
			if !strings.Contains(harness.LogField(line, "err"), row.why) || harness.LogField(line, "addr") != conn.LocalAddr().String() {
				t.Errorf("%s: logged %v, want %s and %s", row.name, line, row.why, conn.LocalAddr())
			}
			if err := conn.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for door, addr := range map[string]string{"TLS handshake failed": s.TLSAddr, "TLS handshake for HTTP failed": s.AdminAddr} {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		begin := time.Now()
		if line := s.ExpectLog(t, door); harness.LogField(line, "err") != "timed out" {
			t.Errorf("silence: logged %v", line)
		}
		// The HTTP server's own timeout is 5 s, so a connection that closes within 3 s was closed by
		// --handshake-timeout.
		if took := time.Since(begin); took > 3*time.Second {
			t.Errorf("a silent connection stayed open for %s", took)
		}
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: ca.ClientConfig(ca.Client(t))}, Timeout: servertest.Timeout}
	defer client.CloseIdleConnections()
	_, metrics := scrape(t, client, "https://"+s.AdminAddr, "", "")
	for _, want := range []string{`rlserver_tls_handshake_failures_total{door="redis"} 5`, `rlserver_tls_handshake_failures_total{door="http"} 5`} {
		if !strings.Contains(metrics, want+"\n") {
			t.Errorf("the metrics lack %s", want)
		}
	}
}

// TestPlainHTTPOnTLSPort checks that the admin server with --admin-tls answers a plain HTTP request
// with a hint to use HTTPS. Other unencrypted input must get no HTTP response.
func TestPlainHTTPOnTLSPort(t *testing.T) {
	s := harness.StartServer(t, append(servertest.NewAuthority(t, "CA").Files(t).Flags(false), "--admin-tls")...)
	status, body := scrape(t, http.DefaultClient, "http://"+s.AdminAddr, "", "")
	if status != http.StatusBadRequest || !strings.Contains(body, "HTTPS") {
		t.Errorf("status %d, %q", status, body)
	}
	s.ExpectLog(t, "TLS handshake for HTTP failed")
	conn, err := net.Dial("tcp", s.AdminAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "AUTH me\r\n"); err != nil {
		t.Fatal(err)
	}
	if answer, err := io.ReadAll(conn); strings.Contains(string(answer), "HTTP") {
		t.Errorf("no HTTP: answered %q, %v", answer, err)
	}
}

// onlyTLS11 restricts config to TLS 1.0 and 1.1, and returns it.
func onlyTLS11(config *tls.Config) *tls.Config {
	config.MinVersion, config.MaxVersion = tls.VersionTLS10, tls.VersionTLS11 //nolint:gosec // it must be refused
	return config
}
