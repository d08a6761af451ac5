package cli

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// runWith runs a command line. Its first words may be variables, without RLSERVER_CLI_.
func runWith(t *testing.T, line string) outcome {
	t.Helper()
	words, env := strings.Fields(line), map[string]string{}
	for ; strings.Contains(words[0], "="); words = words[1:] {
		name, value, _ := strings.Cut(words[0], "=")
		env["RLSERVER_CLI_"+name] = value
	}
	p := Process{LookupEnv: lookupWith(func(name string) string { return env[name] }), Dial: servertest.SocketsOf(t).Dial}
	return runIn(t.Context(), p, words[0], words[1:]...)
}

func serverSecurity(t *testing.T, cert, key []byte) *tls.Config {
	t.Helper()
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
}

func TestVariables(t *testing.T) {
	authority := servertest.NewAuthority(t, "ca")
	cert, key := authority.Server(t)
	secure := hostPolicies(t, serverSecurity(t, cert, key), func(user, password string) (v admin.Visitor) {
		if user == "ann" && password == "right" {
			v.Role = admin.RoleAdmin
		}
		return v
	})
	all := fmt.Sprintf("URL=%s CA=%s USER=ann PASSWORD_FILE=%s ",
		secure.url, authority.Files(t).CA, servertest.WriteFile(t, "secret", "right\n"))
	for _, line := range []string{
		"policies export", "cluster watch",
		"USER=bob policies export --user ann",
		"PASSWORD_FILE= PASSWORD=right policies export",
		"policies export --url " + hostPolicies(t, nil, nil).url,
	} {
		runWith(t, all+line).has(t, 0)
	}
	for variable, want := range map[string]string{
		"URL=ftp://node1":         "--url is set by RLSERVER_CLI_URL",
		"URL=" + secure.url + ",": `got ""`,
		"URL=https://a:b,c@d":     "must not have a user or a password",
		"URL=http://127.0.0.1:0":  "--ca is set by RLSERVER_CLI_CA",
		"USER=bob":                "--user is set by RLSERVER_CLI_USER",
		"PASSWORD_FILE=":          "--user needs a password",
		"PASSWORD_FILE=missing":   "--password-file is set by RLSERVER_CLI_PASSWORD_FILE",
		"PASSWORD=right":          "are both set",
		"CA=missing":              "--ca is set by RLSERVER_CLI_CA",
		"CERT=a KEY=b":            "--cert is set by RLSERVER_CLI_CERT\n--key is set by RLSERVER_CLI_KEY",
	} {
		runWith(t, all+variable+" policies export").has(t, 1, want)
	}
}

func TestCertificateAdvice(t *testing.T) {
	authority := servertest.NewAuthority(t, "ca")
	here := []net.IP{net.IPv4(127, 0, 0, 1)}
	for want, template := range map[string]*x509.Certificate{
		"has 127.0.0.1 as a subject alternative name\n": {},
		"or use one of its names in":                    {DNSNames: []string{"node1"}},
		"valid for a TLS server":                        {IPAddresses: here, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}},
		"renew the server's":                            {IPAddresses: here, NotBefore: time.Unix(1, 0), NotAfter: time.Unix(2, 0)},
	} {
		cert, key := servertest.KeyPair(t, authority, template)
		url := hostPolicies(t, serverSecurity(t, cert, key), nil).url
		for _, command := range []string{"top --url " + url, "cluster watch --addr " + strings.TrimPrefix(url, "https://")} {
			got := runWith(t, "URL=unused CA="+authority.Files(t).CA+" "+command)
			if !strings.Contains(got.stderr, want) || strings.Contains(got.stderr, "--ca") {
				t.Errorf("%s: %+v, want %q", command, got, want)
			}
		}
	}
}

// simulatedNode returns the URL of a server in the test's simulated network. Without handle, nothing listens there.
func simulatedNode(t *testing.T, handle http.HandlerFunc) string {
	t.Helper()
	listener, err := servertest.SocketsOf(t).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if handle == nil {
		_ = listener.Close()
	}
	server := &http.Server{Handler: handle, ReadHeaderTimeout: time.Hour}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return "http://" + listener.Addr().String()
}

func TestSeveralURLs(t *testing.T) {
	for _, test := range []struct {
		nodes, changed string
		code           int
		took           time.Duration
	}{
		{"ready crashing", "ready", 0, 0},
		{"dead unready foreign ready", "ready", 0, 0},
		{"hanging hanging ready", "ready", 0, 2 * headStart},
		{"hanging unready", "unready", 0, headStart + readyWait},
		{"crashing ready", "crashing", 2, 0},
		{"dead hanging", "", 1, 10 * time.Second},
	} {
		servertest.Simulate(t, func(t *testing.T) {
			var urls []string
			changes := make(chan string, 10)
			for kind := range strings.FieldsSeq(test.nodes) {
				urls = append(urls, simulatedNode(t, nodeOfKind(kind, changes)))
			}
			begun := time.Now()
			got := runWith(t, "URL="+strings.Join(urls, ",")+" cluster undrain n1")
			close(changes)
			took, changed := time.Since(begun).Truncate(headStart), <-changes+<-changes
			if got.code != test.code || changed != test.changed || took != test.took {
				t.Errorf("%+v: %+v after %s, and the change went to %q", test, got, took, changed)
			}
		})
	}
}

func nodeOfKind(kind string, changes chan<- string) http.HandlerFunc {
	if kind == "dead" {
		return nil
	}
	return func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case len(body) > 0:
			if changes <- kind; kind == "crashing" {
				panic(http.ErrAbortHandler)
			}
			_, _ = io.WriteString(w, `{"name": "n1"}`)
		case kind == "hanging":
			<-r.Context().Done()
		case kind == "unready":
			w.WriteHeader(http.StatusServiceUnavailable)
		case kind == "foreign":
			w.WriteHeader(http.StatusNotFound)
		}
	}
}

// Node n1 has 1,000 slots, which take longer than stalledAfter to move.
func TestWaitingForSlots(t *testing.T) {
	for _, test := range []struct {
		verb     string
		statuses []int // of all requests for a change
		draining bool
		speed    int // slots per second
		code     int
		want     string
	}{
		{"drain", []int{200}, true, 10, 0, "is drained"},
		{"drain", []int{200}, true, 0, 2, "none has moved for 1m"},
		{"drain", []int{200}, false, 0, 2, "no longer draining"},
		{"drain", []int{405}, false, 0, 1, "check that --url is the server's --admin-addr"},
		{"remove", []int{503, 200}, true, 10, 0, "is removed"},
		{"remove", []int{503}, true, 0, 2, "until rlserver cluster undrain"},
		{"remove", []int{503}, false, 0, 1, "try again"},
		{"remove", []int{504}, true, 10, 2, "outcome unknown"},
	} {
		servertest.Simulate(t, func(t *testing.T) {
			var sent atomic.Int64
			begun := time.Now()
			slots := func() int { return max(0, 1000-test.speed*int(time.Since(begun).Seconds())) }
			url := simulatedNode(t, func(w http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); len(body) > 0 {
					w.Header().Set("Content-Type", "application/problem+json")
					w.WriteHeader(test.statuses[sent.Add(1)-1])
				}
				fmt.Fprintf(w, `{"name": "n1", "nodes": [{"name": "n1", "slots": %d, "draining": %t}, {"alive": true}]}`, slots(), test.draining)
			})
			runWith(t, "URL="+url+" cluster "+test.verb+" n1").has(t, test.code, test.want)
			if int(sent.Load()) != len(test.statuses) || test.code == 0 && slots() > 0 {
				t.Errorf("%+v: %d changes, %d slots left", test, sent.Load(), slots())
			}
		})
	}
}
