package proxies_test

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// proxy describes how to run the configuration in one folder of examples/proxies.
type proxy struct {
	name     string   // of the folder
	probe    []string // the program, and the argument that prints its version
	args     []string
	files    string // the folder with the configuration, if it is not that of the name
	timesOut bool   // see withTimeouts
	socket   string // the Unix socket on which an edit makes it listen, or ""
}

// nginxTimeout ends the lines that say how long nginx waits for rlserver.
const nginxTimeout = "_timeout 10s"

func nginx() proxy {
	return proxy{
		name: "nginx", probe: []string{"nginx", "-v"},
		// Without a master process, no worker can outlive the test.
		args: []string{"-p", ".", "-c", "nginx.conf", "-e", "stderr", "-g", "daemon off; master_process off; pid nginx.pid;"},
	}
}

func caddy() proxy {
	return proxy{name: "caddy", probe: []string{"caddy", "version"}, args: []string{"run", "--config", "Caddyfile"}}
}

// recentCaddy is a later version than Debian's, which refuses more requests before it sends them.
func recentCaddy() proxy {
	p := caddy()
	p.probe = []string{"../../.cache/caddy/bin/caddy", "version"}
	return p
}

func traefik() proxy {
	return proxy{name: "traefik", probe: []string{"../../.cache/traefik/bin/traefik", "version"}, args: []string{"--configFile=traefik.yml"}}
}

func envoy() proxy {
	return proxy{
		name: "envoy", probe: []string{"../../.cache/envoy/envoy/_bin/envoy", "--version"},
		args: []string{"-c", "envoy.yaml", "--concurrency", "1", "--disable-hot-restart", "--log-level", "warn", "--file-flush-interval-msec", "10"},
	}
}

func extAuthz() proxy {
	p := envoy()
	p.name = "ext-authz"
	return p
}

func allProxies() map[string]proxy {
	return map[string]proxy{
		"nginx": nginx(), "caddy": caddy(), "recent-caddy": recentCaddy(), "traefik": traefik(), "envoy": envoy(), "ext-authz": extAuthz(),
	}
}

func (p proxy) speaksGRPC() bool { return p.name == "envoy" || p.name == "ext-authz" }

// withTimeouts keeps the example's short timeouts, for a test of a late answer. In other tests the proxy
// waits for rlserver, so that each request is sent once and must get the right answer.
func (p proxy) withTimeouts() proxy {
	p.timesOut = true
	return p
}

// site is a running proxy with an application behind it.
type site struct {
	proxy

	addr    string
	dir     string       // has the configuration, and is the working directory
	crashes atomic.Int64 // the requests for /pages/crash that the application has received
	flooded atomic.Int64 // those below /flood
	waiting atomic.Int64 // the requests for /pages/slow that it is working on
}

// start runs the proxy until the test ends. limiters has the addresses of up to three HTTP listeners of rlserver,
// or for Envoy of gRPC listeners, separated by commas. The example's other nodes are down.
// The first address also stands in for the gateway, unless an edit replaces that.
// edits are pairs of old and new text, for a test of a change to the configuration.
func (p proxy) start(t *testing.T, limiters string, edits ...string) *site {
	t.Helper()
	dir := t.TempDir()
	s := &site{proxy: p, addr: servertest.FreeAddr(t), dir: dir}
	app := httptest.NewServer(http.HandlerFunc(s.application))
	t.Cleanup(app.Close)
	port := func(addr string) string { return strings.TrimPrefix(addr, "127.0.0.1") }
	portValue := func(addr string) string { return "port_value: " + strings.TrimPrefix(port(addr), ":") }
	edits = slices.Clone(edits)
	for i := 1; i < len(edits); i += 2 { // new text may name the proxy's port too
		edits[i] = strings.ReplaceAll(edits[i], ":8080", port(s.addr))
	}
	if !p.timesOut {
		edits = append(edits, "1200ms", "30s", "200ms", "30s", nginxTimeout, "_timeout 30s", "upstream_timeout 2s", "upstream_timeout 0")
		edits = append(edits, "timeout: 1s", "timeout: 30s", "timeout: 4s", "timeout: 30s", "timeout: 10s", "timeout: 30s")
	}
	nodes := append(strings.Split(limiters, ","), servertest.FreeAddr(t), servertest.FreeAddr(t))
	for i, addr := range nodes[:3] {
		edits = append(edits, fmt.Sprint(":", 9379+i), port(addr), portValue(fmt.Sprint(":", 10379+i)), portValue(addr))
	}
	p.copyFiles(t, dir, strings.NewReplacer(append(edits,
		":9376", port(servertest.FreeAddr(t)), ":9377", port(servertest.FreeAddr(t)), ":9378", port(nodes[0]),
		":8080", port(s.addr), ":9000", port(app.Listener.Addr().String()),
		portValue(":8080"), portValue(s.addr),
		portValue(":9000"), portValue(app.Listener.Addr().String()),
		"/var/log/nginx", dir, "/var/log/caddy", dir, "/var/log/traefik", dir, "/etc/traefik", dir,
		"/etc/rlserver/proxy", dir, "/dev/stdout", "access.log",
	)...))

	program, err := exec.LookPath(p.probe[0])
	if err == nil {
		program, err = filepath.Abs(program)
	}
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	t.Cleanup(func() { // runs after the process has exited
		if t.Failed() {
			t.Logf("the log of %s:\n%.20000s", p.name, &log)
		}
	})
	cmd := exec.Command(program, p.args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{"HOME=" + dir}, &log, &log
	servertest.Start(t, cmd)
	servertest.Eventually(t, p.name+" has loaded its routes", func() bool {
		r, err := s.try(request{line: "GET /"})
		return err == nil && r.status != http.StatusNotFound
	})
	return s
}

func (p proxy) copyFiles(t *testing.T, dir string, replacer *strings.Replacer) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(cmp.Or(p.files, "../../examples/proxies/"+p.name), "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		if filepath.Base(file) == "domains" { // these files are for rlserver
			continue
		}
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		servertest.ReplaceFile(t, filepath.Join(dir, filepath.Base(file)), []byte(replacer.Replace(string(text))))
	}
}

// received is a request as the application saw it.
type received struct {
	Line, BodyHash string
	Header         http.Header
}

// hash returns the SHA-256 sum of a request body. The application sends it instead of the body to
// keep its response short. Go's reverse proxy, which Traefik uses, sometimes cuts off the response
// to a POST after 4 KiB (https://go.dev/issue/40747).
func hash(body string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(body))) }

// application answers with the request that it received. The status is 403 for the path /private.
// /pages/crash gets no answer, and /pages/socket accepts any upgrade and echoes five bytes.
// /pages/slow, and any request with the parameter slow, lasts until the visitor leaves.
// The parameter tokens becomes the header X-Tokens-Used, and the parameter status sets the status.
func (s *site) application(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	w.Header()["X-Tokens-Used"] = r.URL.Query()["tokens"]
	if status, err := strconv.Atoi(r.URL.Query().Get("status")); err == nil {
		w.WriteHeader(status)
	}
	switch protocol := r.Header.Get("Upgrade"); {
	case strings.HasPrefix(r.URL.Path, "/flood/"):
		s.flooded.Add(1)
	case r.URL.Path == "/private":
		w.WriteHeader(http.StatusForbidden)
	case r.URL.Path == "/pages/crash":
		s.crashes.Add(1)
		panic(http.ErrAbortHandler)
	case r.URL.Path == "/pages/slow" || r.URL.Query().Has("slow"):
		if r.URL.Query().Has("stream") {
			_ = http.NewResponseController(w).Flush()
		}
		s.waiting.Add(1)
		<-r.Context().Done()
		s.waiting.Add(-1)
		return
	case r.URL.Path == "/pages/socket" && protocol != "" && r.ProtoAtLeast(1, 1):
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", protocol)
			_, _ = io.CopyN(conn, conn, int64(len("hello")))
			conn.Close()
		}
		return
	}
	if err := json.NewEncoder(w).Encode(received{r.Method + " " + r.RequestURI, hash(string(body)), r.Header}); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// request is a visitor's request. It is sent as written, because net/http would correct it.
type request struct {
	line    string // the method and the target
	headers []string
	body    string
	chunked bool   // body holds the chunks and the trailer
	host    string // shop.example if empty
	from    string // the visitor's address; 127.0.0.1 if empty
}

type response struct {
	status int
	header http.Header
	body   string
	app    received // empty if the application did not answer
}

func (r response) passed() bool { return r.app.Line != "" }

func (s *site) dial(from string) (net.Conn, error) {
	if s.socket != "" {
		return net.Dial("unix", s.socket)
	}
	var dialer net.Dialer
	if from != "" { // binding needs a port that no other connection has lately used, and a flood leaves none
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(from)}
	}
	return dialer.Dial("tcp", s.addr)
}

func (s *site) try(r request) (response, error) {
	conn, err := s.dial(r.from)
	if err != nil {
		return response{}, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(servertest.Timeout)); err != nil {
		return response{}, err
	}
	if r.host == "" {
		r.host = "shop.example"
	}
	length := fmt.Sprint("Content-Length: ", len(r.body))
	if r.chunked {
		length = "Transfer-Encoding: chunked"
	}
	head := append([]string{r.line + " HTTP/1.1", "Host: " + r.host, length}, r.headers...)
	// A proxy may answer and close the connection before it has read an oversized request.
	_, _ = io.WriteString(conn, strings.Join(head, "\r\n")+"\r\n\r\n"+r.body)
	in := bufio.NewReader(conn)
	method, _, _ := strings.Cut(r.line, " ") // a response to HEAD has no body
	reply, err := http.ReadResponse(in, &http.Request{Method: method})
	for err == nil && reply.StatusCode == http.StatusContinue {
		reply, err = http.ReadResponse(in, nil)
	}
	if err != nil {
		return response{}, err
	}
	defer reply.Body.Close()
	if reply.StatusCode == http.StatusSwitchingProtocols { // the body is what the tunnel returns
		_, _ = io.WriteString(conn, "hello")
		reply.Body = io.NopCloser(io.LimitReader(in, int64(len("hello"))))
	}
	body, err := io.ReadAll(reply.Body)
	if err != nil && reply.StatusCode == http.StatusOK { // for the same reason, a refusal may be cut short
		return response{}, fmt.Errorf("the response ends after %d bytes: %w", len(body), err)
	}
	got := response{status: reply.StatusCode, header: reply.Header, body: string(body)}
	_ = json.Unmarshal(body, &got.app) // only the application sends this form
	return got, nil
}

// send sends a request once.
func (s *site) send(t *testing.T, r request) response {
	t.Helper()
	got, err := s.try(r)
	if err != nil {
		t.Fatalf("%.80s: %v", r.line, err)
	}
	return got
}

// expect is like send, and checks that the proxy refuses the request with the given status.
func (s *site) expect(t *testing.T, r request, status int) response {
	t.Helper()
	got := s.send(t, r)
	if got.status != status || got.passed() {
		t.Errorf("%.80s with %.80q: got %d %.200s, want %d from the proxy", r.line, r.headers, got.status, got.body, status)
	}
	return got
}

// limits returns the headers among which the proxy puts those of rlserver.
func (s *site) limits(r response) http.Header {
	if s.name == "traefik" && r.passed() {
		return r.app.Header
	}
	return r.header
}
