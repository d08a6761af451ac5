package proxies_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestRealSitesBehindNginx(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	p := newDeployment(t).nginx(t)
	checkRealSites(t, func(t *testing.T, r realSite) *site {
		t.Helper()
		return r.startNginx(t, p, string(r.file(t, "nginx.conf")))
	})
}

// startNginx runs the files of p with the given contents of the http block.
func (r realSite) startNginx(t *testing.T, p proxy, text string) *site {
	t.Helper()
	gateway := servertest.FreeAddr(t)
	if r.node != nil {
		gateway = r.node.HTTPAddr
		text = "include /etc/rlserver/proxy/http.conf;\n" + text
	}
	servertest.ReplaceFile(t, filepath.Join(p.files, "nginx.conf"), []byte("events {}\nhttp {\naccess_log off;\n"+text+"\n}"))
	return p.start(t, servertest.FreeAddr(t), append([]string{initGateway, gateway}, r.edits...)...)
}

// ourLine includes server.conf.
const ourLine = "include /etc/rlserver/proxy/server.conf;"

// nginxServer returns a server with the given lines, in which OURS stands for ourLine, and APP for nginxPass.
// Its static files are those of the site login.
func nginxServer(lines string) string {
	lines = strings.NewReplacer("OURS", ourLine, "APP", nginxPass).Replace(lines)
	return "server { listen 127.0.0.1:8080; root /var/www;\n" + lines + "\nlocation /errors/ { internal; } location / { " + nginxPass + " } }"
}

// TestNginxKeepsTheSitesRules compares servers with and without ourLine.
func TestNginxKeepsTheSitesRules(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	p, app, node := newDeployment(t).nginx(t), startRealApp(t, "login"), startRealSiteNode(t)
	const page = "error_page 403 /errors/403.html; "
	const namedPageLine = "if ($rl_limited) { return 429; }"
	withoutOurs := strings.NewReplacer("OURS", "", namedPageLine, "")
	for i, c := range []struct{ name, lines, target string }{
		{"a front controller", "OURS rewrite ^ /index.php last;", "/a"},
		{"a rewrite without a flag", "OURS rewrite ^(.*)$ /v2$1;", "/a"},
		{"a missing file", "OURS if (!-e $request_filename) { rewrite ^(.*)$ /index.php?q=$1 last; }", "/a"},
		{"an added slash", "OURS rewrite ^([^.]*[^/])$ $1/ permanent;", "/a/"},
		{"a list of paths", `OURS if ($uri !~ ^/(a|$)) { return 200 "nothing here"; }`, "/a"},
		{"a variable", "OURS set $path $uri; proxy_set_header X-Path $path;", "/a"},
		{"a regular expression", "OURS location ~ . { APP }", "/a"},
		{"harmless rules above", "rewrite ^/old$ /a last; if ($host = www) { rewrite ^ https://shop permanent; } OURS", "/old"},

		{"a page above", page + "OURS location /a { root /; try_files /etc/ =403; }", "/a"},
		{"a page in a location", "OURS location /a { " + page + "proxy_intercept_errors on; APP }", "/a?status=403"},
		{"the application as a page", "error_page 403 = /index.php; OURS", "/a"},
		{"a page that is not checked", "error_page 403 /open; OURS location /open { auth_request off; APP }", "/a"},
		{"a page for 429", "OURS error_page 429 /errors/429.html; proxy_intercept_errors on;", "/a?status=429"},
		{"recursive pages", "OURS recursive_error_pages on; error_page 429 /index.php;", "/a"},
		{"recursive pages above", page + "OURS recursive_error_pages on; error_page 429 /index.php;", "/a"},
		{"recursive pages and a 403", "OURS recursive_error_pages on; location /a { try_files /none =403; }", "/a"},
		{"a jump by error_page", "OURS location /a { recursive_error_pages on; error_page 418 = @b; return 418; } location @b { APP }", "/a"},
		{"a named page with the manual's line", "error_page 403 = @no; OURS location @no { " + namedPageLine + " return 403 no; }", "/a"},
	} {
		t.Run(c.name, func(t *testing.T) {
			plain := realSite{edits: app.edits}.startNginx(t, p, nginxServer(withoutOurs.Replace(c.lines)))
			limited := realSite{edits: app.edits, node: node}.startNginx(t, p, nginxServer(c.lines))
			v := siteVisit{request: request{line: "GET " + c.target, from: fmt.Sprint("127.0.1.", 1+i)}}
			app.checkLimit(t, limited, v, app.observe(t, plain, v))
		})
	}
}

// TestNginxPagesDoNotAnswerTheCheck has an application that answers errors with 200, and requests that
// rlserver or the ceiling refuses.
func TestNginxPagesDoNotAnswerTheCheck(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	app, node := startRealApp(t, "login"), startRealSiteNode(t)
	r := realSite{edits: append(app.edits, slowCeiling()...), node: node}
	s := r.startNginx(t, newDeployment(t).nginx(t), nginxServer("error_page 403 = /index.php; OURS"))
	expect := func(target string, status int) {
		t.Helper()
		got := app.observe(t, s, siteVisit{request: request{line: "GET " + target, from: "127.0.1.1"}})
		if got.Status != status || (len(got.App) > 0) != (status == http.StatusOK) {
			t.Fatalf("%.20s: got %.300v, want %d", target, got, status)
		}
	}
	expect("/"+strings.Repeat("p", 3000), http.StatusForbidden)
	node.Stop(t)
	for range 101 {
		expect("/", http.StatusOK)
	}
	expect("/", http.StatusTooManyRequests)
}

// TestNginxDeniesAnUploadBeforeAPage has a body that is too large for every location but its own.
func TestNginxDeniesAnUploadBeforeAPage(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	r := realSite{node: startNode(t, servertest.FreeAddr(t), examplePassword)}
	s := r.startNginx(t, newDeployment(t).nginx(t), nginxServer(
		"client_max_body_size 1; error_page 403 /errors/403.html; OURS location /login { client_max_body_size 1m; APP }"))
	s.expect(t, request{line: "POST /login", body: "user=ada"}, http.StatusTooManyRequests)
}

// TestNginxLogsACaughtCheck checks that the site's own answer is not logged as one of rlserver.
func TestNginxLogsACaughtCheck(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	r := realSite{node: startRealSiteNode(t)}
	s := r.startNginx(t, newDeployment(t).nginx(t), nginxServer("rewrite ^ /index.php last; OURS access_log access.log rlserver;"))
	if line := s.logged(t, "/caught", ""); !strings.Contains(line, "decision=- ") {
		t.Errorf("got %s, want no decision", line)
	}
}

// TestNginxHeadersOfOtherProtocols looks at the bytes that reach the application.
func TestNginxHeadersOfOtherProtocols(t *testing.T) {
	t.Parallel()
	servertest.Need(t, nginx().probe...)
	p, r := newDeployment(t).nginx(t), realSite{node: startRealSiteNode(t)}
	removed, err := os.ReadFile(filepath.Join(p.files, "headers.conf"))
	if err != nil {
		t.Fatal(err)
	}
	headers := []string{"X-Api-Key: first-key"}
	for _, name := range regexp.MustCompile(`(\S+) "";`).FindAllStringSubmatch(string(removed), -1) {
		headers = append(headers, name[1]+": /forged")
	}
	headers = append(headers, "X-Last: last-header")
	for i, protocol := range []string{"fastcgi", "uwsgi", "scgi", "grpc"} {
		t.Run(protocol, func(t *testing.T) {
			addr, seen := startHeaderReader(t, protocol)
			s := r.startNginx(t, p, nginxServer(fmt.Sprintf(
				"OURS location /a { include /etc/rlserver/proxy/%s-headers.conf; %[1]s_pass %s; }", protocol, addr)))
			s.send(t, request{line: "GET /a", headers: headers, from: fmt.Sprint("127.0.1.", 1+i)})
			got := <-seen
			hasForged := strings.Contains(got, "/forged") || strings.Contains(strings.ToLower(got), "original")
			if hasForged || strings.Count(got, "first-key") != 1 || !strings.Contains(got, "last-header") {
				t.Errorf("of %q, the application got %q", headers, got)
			}
		})
	}
}

// startHeaderReader starts an application that reports the headers of one request, up to the value "last-header".
func startHeaderReader(t *testing.T, protocol string) (addr string, seen chan string) {
	t.Helper()
	seen = make(chan string, 1)
	if protocol == "grpc" {
		app := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			// nginx ends even an empty body with a frame. If the answer came first, Go would reset the stream.
			_, _ = io.Copy(io.Discard, r.Body)
			seen <- fmt.Sprint(r.Header)
		}))
		app.Config.Protocols = new(http.Protocols)
		app.Config.Protocols.SetUnencryptedHTTP2(true)
		app.Start()
		t.Cleanup(app.Close)
		return app.Listener.Addr().String(), seen
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		var text strings.Builder
		defer func() { seen <- text.String() }()
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		in := bufio.NewReader(conn)
		for err == nil && !strings.HasSuffix(text.String(), "last-header") {
			_, err = io.CopyN(&text, in, 1)
		}
	}()
	return listener.Addr().String(), seen
}

// TestNginxZonesFitLargePages reads the sizes, because nginx takes the size of a page from the machine.
func TestNginxZonesFitLargePages(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../examples/proxies/nginx/nginx.conf")
	if err != nil {
		t.Fatal(err)
	}
	zones := regexp.MustCompile(`zone[ =]\w+[ :](\d+)([km])`).FindAllStringSubmatch(string(text), -1)
	if len(zones) != 4 {
		t.Errorf("got the zones %q, want four", zones)
	}
	for _, zone := range zones {
		size, _ := strconv.Atoi(zone[1])
		if kib := size * map[string]int{"k": 1, "m": 1024}[zone[2]]; kib < 8*64 {
			t.Errorf("%s has less than eight pages of 64 KiB", zone[0])
		}
	}
}
