// Package packages_test builds the packages for Python and Node.js, installs them outside the
// checkout, and tests what it has installed.
package packages_test

import (
	"crypto/x509"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const users = `user default on >app-password ~* +@all
user decider on >app-password ~* +@decide
user reader on >app-password ~* +@read
`

const (
	serveFastAPI = `python -m uvicorn --port $PORT --no-access-log --factory app:with_fastapi`
	serveFlask   = `python -m flask --app 'app:with_flask()' run --port $PORT`
)

func TestPython(t *testing.T) {
	servertest.Long(t)
	python := inCheckout(t, ".cache/python/bin/python")
	servertest.Need(t, python, "-c",
		"from importlib.util import find_spec; assert all(map(find_spec, ['fastapi', 'flask', 'pytest', 'uvicorn']))")
	t.Parallel()
	p := newProject(t, "client/python/tests", "client/python/rlserver")
	p.env = append(p.env, "PATH="+filepath.Dir(python)+":"+os.Getenv("PATH"), "PYTHONPATH="+filepath.Join(p.dir, "site"))
	p.env = append(p.env, "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1") // otherwise each run compiles all of anyio, whose plugin no test uses
	p.pack(t, "wheel")
	p.run(t, python, "-m", "pip", "install", "--target", "site",
		"--constraint", inCheckout(t, "client/python/requirements-dev.txt"), "rlserver-1.2.3rc1-py3-none-any.whl")
	p.run(t, python, "-S", "-c", "import rlserver.asgi, rlserver.wsgi; open('site/rlserver/py.typed')") // no framework
	p.run(t, python, "-m", "pip", "install", "--target", "from-path", "--no-deps", "--no-compile", inCheckout(t, "client/python"))
	p.run(t, "diff", "-r", "--exclude", "__pycache__", "site/rlserver", "from-path/rlserver")

	for name, path := range map[string]string{"newest": "site", "oldest": inCheckout(t, ".cache/redis-py-5") + ":site"} {
		t.Run(name+" redis-py", func(t *testing.T) {
			p.runSuite(t, "env", "PYTHONPATH="+path, python, "-m", "pytest", "--quiet", "--ignore", "site")
		})
	}
	t.Run("manual", func(t *testing.T) { p.runManual(t, inCheckout(t, "."), "python", python, "-c") })
	t.Run("FastAPI", func(t *testing.T) { testPackage(t, p.serve(serveFastAPI)) })
	t.Run("Flask", func(t *testing.T) { testPackage(t, p.serve(serveFlask)) })
	for name, script := range map[string]string{"FastAPI": serveFastAPI, "Flask": serveFlask} {
		script = strings.Replace(script, "app:with", "metered_app:with", 1)
		inParallel(t, name+" settles", func(t *testing.T) { testPackageSettles(t, p.serve(script)) })
	}
	t.Run("last release", func(t *testing.T) { testPythonRelease(t, p, python) })
}

func TestNode(t *testing.T) {
	servertest.Long(t)
	servertest.Need(t, "npm", "--version")
	t.Parallel()
	p := newProject(t, "client/node/test", "client/node/src")
	p.env = append(p.env, "npm_config_audit=false", "npm_config_prefer_offline=true")
	p.pack(t, "npm")
	p.run(t, "npm", "install", "--ignore-scripts", "./rlserver-1.2.3-rc.1.tgz")
	p.run(t, "node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--lib", "esnext",
		"app.mts", "metered-app.mts")

	t.Run("ioredis", p.runNodeSuite)
	t.Run("manual", func(t *testing.T) { p.runManual(t, inCheckout(t, "."), "js", "node", "--input-type=module", "-e") })
	t.Run("Express", func(t *testing.T) { testPackage(t, p.serve("node app.mjs express")) })
	t.Run("Fastify", func(t *testing.T) { testPackage(t, p.serve("node app.mjs fastify")) })
	inParallel(t, "Express settles", func(t *testing.T) { testPackageSettles(t, p.serve("node metered-app.mjs express")) })
	inParallel(t, "Fastify settles", func(t *testing.T) { testPackageSettles(t, p.serve("node metered-app.mjs fastify")) })
	t.Run("last release", func(t *testing.T) { testNodeRelease(t, p) })
}

func TestVersionsAreTheServers(t *testing.T) {
	versionIn := func(file string) string {
		return regexp.MustCompile(`\sversion = "(.*)"|"version": "(.*)"`).FindString(read(t, file))
	}
	_, want, _ := strings.Cut(versionIn("cmd/rlserver/version.go"), "=")
	for _, file := range []string{"client/python/pyproject.toml", "client/node/package.json"} {
		if got := versionIn(file); want == "" || !strings.HasSuffix(got, want) {
			t.Errorf("%s has %s, want%s", file, got, want)
		}
	}
}

// project is a user's directory outside the checkout.
type project struct {
	dir string
	env []string
}

func newProject(t *testing.T, tests, sources string) *project {
	t.Helper()
	p := &project{dir: t.TempDir()}
	p.env = append(os.Environ(), "no_proxy=127.0.0.1,"+os.Getenv("no_proxy"))
	noError(t, os.CopyFS(p.dir, os.DirFS(inCheckout(t, tests))))
	// go test discards a cached result only if the test itself has opened what changed.
	for _, dir := range []string{sources, sources + "/..", "client/testdata", "scripts"} {
		_, err := os.ReadDir(inCheckout(t, dir))
		noError(t, err)
	}
	return p
}

func (p *project) write(t *testing.T, name, text string) {
	t.Helper()
	path := filepath.Join(p.dir, name)
	noError(t, os.MkdirAll(filepath.Dir(path), 0o750))
	noError(t, os.WriteFile(path, []byte(text), 0o600))
}

func (p *project) command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env = p.dir, p.env
	return cmd
}

func (p *project) run(t *testing.T, args ...string) {
	t.Helper()
	if out, err := p.command(args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", args, err, out)
	}
}

func (p *project) output(t *testing.T, args ...string) string {
	t.Helper()
	got := servertest.RunToEnd(t, p.command(args...))
	if got.Exit != 0 {
		t.Fatalf("%s: %+v", args, got)
	}
	return got.Stdout
}

func (p *project) pack(t *testing.T, format string) {
	t.Helper()
	p.run(t, "make", "-C", inCheckout(t, "."), "dist", "PGO=off", "FORMATS="+format, "VERSION=1.2.3-rc.1", "DIST="+p.dir)
	p.run(t, "sha256sum", "--check", "SHA256SUMS")
}

// runSuite runs a package's own tests against a new server.
func (p *project) runSuite(t *testing.T, command ...string) {
	t.Helper()
	authority := servertest.NewAuthority(t, "test")
	files := authority.Files(t)
	cert, key := servertest.KeyPair(t, authority, &x509.Certificate{DNSNames: []string{"client"}})
	secure := servertest.FreeAddr(t)
	server := startServer(t, append(files.Flags(true), "--tls-addr", secure)...)
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	p.run(t, append([]string{
		"env", "RLSERVER=" + server.Addr(), "RLSERVER_TLS=" + secure, "TLS_CA=" + files.CA,
		"RLSERVER_OTHER_PASSWORD=" + startBareServer(t, "--password", "other-password").Addr(),
		"RLSERVER_HTTP=" + web.Listener.Addr().String(),
		"OTHER_CA=" + servertest.NewAuthority(t, "other").Files(t).CA,
		"TLS_CERT=" + servertest.WriteFile(t, "client.crt", string(cert)),
		"TLS_KEY=" + servertest.WriteFile(t, "client.key", string(key)),
		"CASES=" + inCheckout(t, "client/testdata/responses.json"),
		"ADDRESSES=" + inCheckout(t, "client/testdata/addresses.json"),
	}, command...)...)
}

// runNodeSuite runs every test file of the project. Node.js itself would also search the folders below it.
func (p *project) runNodeSuite(t *testing.T) {
	t.Helper()
	files, err := fs.Glob(os.DirFS(p.dir), "*.test.mjs")
	if len(files) == 0 {
		t.Fatalf("%s has no test files (%v)", p.dir, err)
	}
	p.runSuite(t, append([]string{"node", "--test", "--test-reporter=spec"}, files...)...)
}

// runManual runs the examples in the manual of source, a checkout or release. Those in a language become one
// program, which is the last argument of command.
func (p *project) runManual(t *testing.T, source, language string, command ...string) {
	t.Helper()
	manual := readIn(t, source, "README.md") + readIn(t, source, "docs/guides/python-and-node.md")
	program := connectedTo(startBareServer(t), codeIn(manual, language))
	got := servertest.RunToEnd(t, p.command(append(command, program)...))
	if got.Exit != 0 || strings.Contains(got.Stderr, "failing open") || !strings.HasSuffix(strings.ToLower(got.Stdout), "true 99\n") {
		t.Errorf("got %+v", got)
	}
}

// codeIn returns all blocks of a language in pages of the manual.
func codeIn(pages, language string) string {
	var code strings.Builder
	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(pages, -1) {
		code.WriteString(block[1])
	}
	return code.String()
}

// connectedTo gives the limiters of a program in Python or JavaScript the server's address. They wait for the
// server, so that only its decisions can give the expected result.
func connectedTo(server *rlserver.Server, program string) string {
	const address = `"127.0.0.1:7379"`
	quoted := strconv.Quote(server.Addr())
	return strings.NewReplacer(
		"new Limiter("+address, "new Limiter("+quoted+", { timeoutMs: 30000 }",
		address, quoted+", timeout=30",
	).Replace(program)
}

func inParallel(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		test(t)
	})
}

// serve returns the application that a shell command starts.
func (p *project) serve(script string) application {
	return func(t *testing.T, limiter, upstream string) string {
		addr := servertest.FreeAddr(t)
		_, port, _ := strings.Cut(addr, ":")
		cmd := p.command("env", "RLSERVER="+limiter, "UPSTREAM="+upstream, "PORT="+port, "sh", "-c", "exec "+script)
		var log strings.Builder
		cmd.Stderr = &log
		app := servertest.Start(t, cmd, func() {
			if t.Failed() {
				t.Log(&log)
			}
		})
		servertest.AwaitListener(t, addr, app.Exited)
		return addr
	}
}

// startServer starts a server with the users and the policies of the tests.
func startServer(t *testing.T, flags ...string) *rlserver.Server {
	t.Helper()
	server := startBareServer(t, append(flags, "--acl-file", servertest.WriteFile(t, "users.acl", users))...)
	applyPolicies(t, server)
	return server
}

// startBareServer starts a server without policies.
func startBareServer(t *testing.T, flags ...string) *rlserver.Server {
	t.Helper()
	server, err := rlserver.Start(t.Context(), rlserver.Options{Addr: servertest.FreeAddr(t), Flags: flags})
	noError(t, err)
	t.Cleanup(func() { noError(t, server.Close()) })
	return server
}

func applyPolicies(t *testing.T, server *rlserver.Server) {
	t.Helper()
	policies := read(t, "tests/packages/testdata/policies.yaml")
	noError(t, server.ApplyPolicies(t.Context(), strings.NewReader(policies)))
}

func inCheckout(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs("../../" + name)
	noError(t, err)
	return path
}

func read(t *testing.T, name string) string {
	t.Helper()
	return readIn(t, inCheckout(t, "."), name)
}

func readIn(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	noError(t, err)
	return string(text)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
