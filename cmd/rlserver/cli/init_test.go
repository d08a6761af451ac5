package cli

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/node/config"
)

const threeHosts = " 10.0.0.5 10.0.0.6 10.0.0.7"

func noVariables(string) (string, bool) { return "", false }

func runInit(t *testing.T, dir, args string) outcome {
	t.Helper()
	return runIn(t.Context(), Process{LookupEnv: noVariables}, "init", append([]string{"--out", dir}, strings.Fields(args)...)...)
}

// mustInit returns the directory's files after a run that must succeed.
func mustInit(t *testing.T, dir, args string) map[string]string {
	t.Helper()
	if got := runInit(t, dir, args); got.code != 0 {
		t.Fatalf("init %s: %+v", args, got)
	}
	return filesIn(t, dir)
}

func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

func TestInitWritesValidSettings(t *testing.T) {
	for _, args := range []string{
		"localhost", "--proxy nginx" + threeHosts, "--proxy caddy 10.0.0.5",
		"--proxy traefik A.example. b.example c.example d", "--proxy envoy [fd00::5] fd00::6 10.0.0.7",
	} {
		dir, checked := t.TempDir(), 0
		for name, text := range mustInit(t, dir, args) {
			if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("others can read %s (%v)", name, err)
			}
			if base := filepath.Base(name); base != "rlserver.conf" && base != "gateway.conf" {
				continue
			}
			folder := filepath.Join(dir, filepath.Dir(name))
			text = strings.NewReplacer("/etc/rlserver/proxy", folder, "/etc/rlserver", folder, "/var/lib", folder).Replace(text)
			settings, err := config.Parse([]string{"--config", servertest.WriteFile(t, "conf", text)}, noVariables)
			if err != nil {
				t.Fatalf("%s: %s: %v", args, name, err)
			}
			var warnings strings.Builder
			if settings.PrintCheck(io.Discard, &warnings); warnings.Len() > 0 {
				t.Errorf("%s: %s: %s", args, name, &warnings)
			}
			checked++
		}
		if got := runPolicyWords(t, nil, "", "check", "--strict", dir+"/operator/policies.yaml"); got.code != 0 || checked == 0 {
			t.Errorf("%s: %d files with settings, and the policies get %+v", args, checked, got)
		}
	}
}

// The linter's mere notes are left out, because most are about commands that are quoted for another machine.
func TestInitWritesCleanScripts(t *testing.T) {
	servertest.Need(t, "shellcheck", "--version")
	for _, proxy := range []string{"nginx", "caddy", "traefik", "envoy"} {
		dir := t.TempDir()
		mustInit(t, dir, "--proxy "+proxy+" --proxy-hosts web node")
		lint := exec.Command("shellcheck", "--severity", "warning", "operator/deploy", "node/install", "proxy/install")
		lint.Dir = dir
		if got := servertest.RunToEnd(t, lint); got.Exit != 0 {
			t.Errorf("%s: %s%s", proxy, got.Stdout, got.Stderr)
		}
	}
}

func TestInitSpreadsSecretsOnlyWhereNeeded(t *testing.T) {
	files := mustInit(t, t.TempDir(), "--proxy envoy node")
	for secret, want := range map[string]string{
		"ca.key": "", "admin.secret": "", "app.secret": "applications/app.env", "monitor.secret": "", "proxy.secret": "proxy/envoy.yaml",
		"cluster.secret": "node/cluster.secret", "gateway.secret": "node/gateway.secret", "backup.secret": "node/backup.secret",
	} {
		var got []string
		for name, text := range files {
			if name != "operator/"+secret && strings.Contains(text, strings.TrimSpace(files["operator/"+secret])) {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s is also in %q, want %q", secret, got, want)
		}
	}
}

func TestInitWritesAFolderForApplications(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, "[fd00::5] b.example 10.0.0.7")
	const password = "~it's $a/b@c:d,e+f%"
	servertest.ReplaceFile(t, filepath.Join(dir, "operator/app.secret"), []byte(password+"\n"))
	if files := mustInit(t, dir, ""); files["applications/ca.crt"] != files["operator/ca.crt"] {
		t.Error("the folder lacks the CA")
	}
	const script = `. "$0"; printf '%s\n' "$LIMITER_NODES" "$LIMITER_USER" "$LIMITER_PASSWORD" "$LIMITER_URLS"`
	got := servertest.Run(t, exec.Command("sh", "-ec", script, filepath.Join(dir, "applications/app.env")))
	const login = "rediss://app:%7Eit%27s%20%24a%2Fb%40c%3Ad%2Ce%2Bf%25@"
	want := "[fd00::5]:7379,b.example:7379,10.0.0.7:7379\napp\n" + password + "\n" +
		login + "[fd00::5]:7379," + login + "b.example:7379," + login + "10.0.0.7:7379\n"
	if got.Stdout != want {
		t.Errorf("got %+v, want %s", got, want)
	}
}

func TestInitAgain(t *testing.T) {
	dir := t.TempDir()
	before := mustInit(t, dir, "--proxy nginx"+threeHosts)
	const lists = "app.env backup.env deploy env gateway.conf http.conf init.json rlserver.conf"
	for _, step := range []struct{ args, changed string }{
		{"", ""},
		{"--proxy nginx 10.0.0.7 10.0.0.6 10.0.0.5", ""},
		{"--renew", "server.crt server.key"},
		{"10.0.0.8", lists},
		{threeHosts + " 10.0.0.9", lists},
		{"--remove 10.0.0.5", lists},
	} {
		after, changed := mustInit(t, dir, step.args), map[string]bool{}
		for name, text := range before {
			if after[name] != text {
				changed[filepath.Base(name)] = true
			}
		}
		if got := strings.Join(slices.Sorted(maps.Keys(changed)), " "); got != step.changed {
			t.Errorf("init %s changes %q, want %q", step.args, got, step.changed)
		}
		before = after
	}
	if got := before["10.0.0.6/rlserver.conf"]; !strings.Contains(got, "peers 10.0.0.6:17379,10.0.0.7:17379,10.0.0.8:17379,10.0.0.9:17379\n") {
		t.Errorf("got %s", got)
	}
}

func TestInitKeepsEdits(t *testing.T) {
	dir := t.TempDir()
	const name = "10.0.0.5/rlserver.conf"
	edited := mustInit(t, dir, threeHosts)[name] + "failure-zone a\n"
	servertest.ReplaceFile(t, filepath.Join(dir, name), []byte(edited))
	mustInit(t, dir, "--renew")
	for range 2 {
		got, files := runInit(t, dir, "10.0.0.8"), filesIn(t, dir)
		if got.code != 1 || !strings.Contains(got.stderr, name+".new") || files[name] != edited || !strings.Contains(files[name+".new"], "10.0.0.8") {
			t.Fatalf("got %+v and %s", got, files[name])
		}
	}
	if err := os.Remove(filepath.Join(dir, name+".new")); err != nil {
		t.Fatal(err)
	}
	if got := mustInit(t, dir, "")[name]; got != edited {
		t.Errorf("got %s", got)
	}
}

func TestInitCarriesBothPasswords(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, "--proxy envoy node")
	servertest.ReplaceFile(t, dir+"/operator/proxy.secret", []byte("\ufeff12e345\r\nalso-accept old one\r\n"))
	files := mustInit(t, dir, "")
	for name, want := range map[string]string{
		"node/users.acl":   fmt.Sprintf("user proxy on #%x #%x ~*", sha256.Sum256([]byte("12e345")), sha256.Sum256([]byte("old one"))),
		"proxy/envoy.yaml": `password: "12e345"`,
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %s", name, want)
		}
	}
}

func TestInitWarnsOfAnIgnoredPassword(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, "--proxy envoy node")
	servertest.ReplaceFile(t, dir+"/operator/proxy.secret", []byte("new\nalso accept old\n"))
	if got := runInit(t, dir, ""); got.code != 0 || !strings.Contains(got.stderr, "proxy.secret: line 2: the line is ignored") {
		t.Errorf("got %+v", got)
	}
}

func TestInitRefuses(t *testing.T) {
	for _, c := range []struct{ lost, args, want string }{
		{"", "", "want one HOST, or three and more"},
		{"", "a b", "no majority"},
		{"", "a b A.", `"A." is named twice`},
		{"", "a:7379", `without a port, got "a:7379"`},
		{"", "a,b,c", `got "a,b,c"`},
		{"", "../a", `got "../a"`},
		{"", "10.0.0.256", `got "10.0.0.256"`},
		{"", "0.0.0.0", `got "0.0.0.0"`},
		{"", "::1%'", `got "::1%'"`},
		{"", "proxy", "another folder"},
		{"", "applications", "another folder"},
		{"", "--proxy haproxy a", `envoy or none, got "haproxy"`},
		{"", "--proxy nginx --app b:80 a", "need --proxy traefik or envoy"},
		{"", "--proxy envoy --app http://b:80 a", `got "http://b:80"`},
		{"", "--proxy envoy --listen 80 a", `got "80"`},
		{"", "--proxy envoy --site-cert /site.crt a", "must both be"},
		{"", "--remove b a", `hosts ["a"], got "b"`},
		{"", "--proxy-hosts b a", "needs --proxy"},
		{"", "--proxy nginx --proxy-hosts b:22 a", `got "b:22"`},
		{"", "--proxy nginx --proxy-hosts b, a", `got ""`},
		{"", "--ssh-user a;b a", `got "a;b"`},
		{"", "--change app a", "an earlier run"},
		{"operator/env", "--change ca", `monitor, backup, got "ca"`},
		{"operator/env", "--change app,app", "named twice"},
		{"operator/cluster.secret", "10.0.0.8", "Put the file back"},
		{"operator/admin.secret", "", "Put the file back"},
		{"operator/ca.key", "--renew", "Put the file back"},
		{"10.0.0.6/server.key", "", "--renew writes new"},
		{"operator", threeHosts, "has files and no operator/init.json"},
	} {
		dir := t.TempDir()
		if c.lost != "" {
			mustInit(t, dir, threeHosts)
			if err := os.RemoveAll(filepath.Join(dir, c.lost)); err != nil {
				t.Fatal(err)
			}
		}
		before := filesIn(t, dir)
		if got := runInit(t, dir, c.args); got.code != 1 || !strings.Contains(got.stderr, c.want) || !maps.Equal(before, filesIn(t, dir)) {
			t.Errorf("%+v: got %+v, want a refusal that changes nothing", c, got)
		}
	}
}

func TestInitRefusesTheFolderOfALaterRelease(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, "--proxy none node")
	servertest.ReplaceFile(t, filepath.Join(dir, "operator/init.json"), []byte(`{"version": 1000}`))
	runInit(t, dir, "").has(t, 1, "use a later release")
}
