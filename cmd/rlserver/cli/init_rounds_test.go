package cli

import (
	"encoding/base64"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// markDeployed does what the script deploy does once it has reached every machine.
func markDeployed(t *testing.T, dir string) {
	t.Helper()
	stamp := regexp.MustCompile(`echo (\w+) >"\$out/operator/deployed"`).FindStringSubmatch(filesIn(t, dir)["operator/deploy"])
	servertest.ReplaceFile(t, dir+"/operator/deployed", []byte(stamp[1]+"\n"))
}

func initMustRefuse(t *testing.T, dir, args, want string) {
	t.Helper()
	before := filesIn(t, dir)
	if got := runInit(t, dir, args); got.code != 1 || !strings.Contains(got.stderr, want) || !maps.Equal(before, filesIn(t, dir)) {
		t.Errorf("init %s: got %+v, want a refusal with %q that changes nothing", args, got, want)
	}
}

func TestInitTakesOneRoundAtATime(t *testing.T) {
	for _, name := range []string{"cluster", "gateway", "admin", "proxy", "app", "monitor", "backup"} {
		dir, file := t.TempDir(), "operator/"+name+".secret"
		change, drop := "--change "+name, "--drop-old "+name
		old := mustInit(t, dir, "--proxy nginx --proxy-hosts web node")[file]
		initMustRefuse(t, dir, drop, "no old value")

		first := mustInit(t, dir, change)[file]
		rest, keepsOld := strings.CutPrefix(first, old+"also-accept ")
		value, _, _ := strings.Cut(rest, "\n")
		if !keepsOld || len(value) != 64 {
			t.Fatalf("the first round has %q", first)
		}
		initMustRefuse(t, dir, change, "not every machine")
		markDeployed(t, dir)
		initMustRefuse(t, dir, drop, "not every machine")

		if got := mustInit(t, dir, change)[file]; got != value+"\nalso-accept "+old {
			t.Fatalf("the second round has %q", got)
		}
		initMustRefuse(t, dir, drop, "not every machine")
		markDeployed(t, dir)
		initMustRefuse(t, dir, drop+" --proxy-hosts web,web2", "not every machine")
		initMustRefuse(t, dir, change, "first finish")

		if got := runInit(t, dir, drop); got.code != 0 || !strings.Contains(got.stderr, "whoever still uses the old value") {
			t.Errorf("the third round prints %+v", got)
		}
		if got := filesIn(t, dir)[file]; got != value+"\n" {
			t.Errorf("the third round has %q", got)
		}
	}
}

func TestInitGoesOnWithoutADeadMachine(t *testing.T) {
	dir := t.TempDir()
	mustInit(t, dir, threeHosts)
	for _, args := range []string{"--remove 10.0.0.7", "--renew"} {
		if got := runInit(t, dir, args); got.code != 0 || !strings.Contains(got.stderr, "add a third host") {
			t.Errorf("init %s: %+v", args, got)
		}
	}
	mustInit(t, dir, "--remove 10.0.0.6")
	initMustRefuse(t, dir, "10.0.0.8", "no majority")
}

func TestInitWarnsOfTrustingItsCA(t *testing.T) {
	if got := runInit(t, t.TempDir(), "node"); !strings.Contains(got.stdout, "Do not let a browser") {
		t.Errorf("got %+v", got)
	}
}

// These refusals come before the first ssh, which the script's PATH does not have.
func TestDeployRefuses(t *testing.T) {
	dir, path := filepath.Join(t.TempDir(), "it's here"), t.TempDir()
	dirname, err := exec.LookPath("dirname")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(dirname, path+"/dirname"); err != nil {
		t.Fatal(err)
	}
	expect := func(want string, args ...string) {
		t.Helper()
		cmd := exec.Command("sh", append([]string{dir + "/operator/deploy"}, args...)...)
		cmd.Env = []string{"PATH=" + path}
		if got := servertest.Run(t, cmd); got.Exit != 1 || !strings.Contains(got.Stderr, want) {
			t.Errorf("deploy %q: got %+v, want %q", args, got, want)
		}
	}
	mustInit(t, dir, "--proxy caddy node")
	expect("--proxy-hosts")
	mustInit(t, dir, "--proxy-hosts node")
	deb := servertest.WriteFile(t, "a.deb", "")
	expect("got a.zip", "a.zip")
	expect("no file a.rpm", "a.rpm")
	expect("one package", deb, deb)
	expect("into your PATH")
	if err := os.Symlink("/usr/bin/true", path+"/rlserver"); err != nil {
		t.Fatal(err)
	}
	servertest.ReplaceFile(t, dir+"/node/users.acl.new", nil)
	expect("users.acl is out of date")
}

// changeAndKeep takes a secret to its second round, and deletes each new text of an edited file.
func changeAndKeep(t *testing.T, dir, secret, edited string) {
	t.Helper()
	for _, args := range []string{"", "--change " + secret, "--change " + secret} {
		runInit(t, dir, args)
		if err := os.RemoveAll(filepath.Join(dir, edited+".new")); err != nil {
			t.Fatal(err)
		}
		markDeployed(t, dir)
	}
}

func TestInitGivesAnEditedFileTheNewPassword(t *testing.T) {
	for proxy, c := range map[string]struct{ edited, password string }{
		"nginx":   {"proxy/server.conf", "proxy/password.conf"},
		"caddy":   {"proxy/ask.caddy", "proxy/password.caddy"},
		"traefik": {"proxy/dynamic.yml", "proxy/password.yml"},
	} {
		dir := t.TempDir()
		edited := mustInit(t, dir, "--proxy "+proxy+" node")[c.edited] + "# mine\n"
		servertest.ReplaceFile(t, filepath.Join(dir, c.edited), []byte(edited))
		changeAndKeep(t, dir, "proxy", c.edited)
		files := mustInit(t, dir, "--drop-old proxy")
		login := base64.StdEncoding.EncodeToString([]byte("proxy:" + strings.TrimSpace(files["operator/proxy.secret"])))
		if files[c.edited] != edited || strings.Contains(edited, "Basic") || !strings.Contains(files[c.password], login) {
			t.Errorf("%s: got %s and %s", proxy, files[c.edited], files[c.password])
		}
	}
}

func TestInitDropsNoPasswordInUse(t *testing.T) {
	for _, c := range []struct{ proxy, secret, edited string }{
		{"envoy", "proxy", "proxy/envoy.yaml"},
		{"nginx", "proxy", "proxy/password.conf"},
		{"caddy", "proxy", "proxy/password.caddy"},
		{"traefik", "proxy", "proxy/password.yml"},
		{"none", "app", "applications/app.env"},
		{"none", "backup", "node/backup.secret"},
	} {
		dir, drop := t.TempDir(), "--drop-old "+c.secret
		file, secret := filepath.Join(dir, c.edited), "operator/"+c.secret+".secret"
		servertest.ReplaceFile(t, file, []byte(mustInit(t, dir, "--proxy "+c.proxy+" node")[c.edited]+"# mine\n"))
		changeAndKeep(t, dir, c.secret, c.edited)
		before := filesIn(t, dir)[secret]
		got := runInit(t, dir, drop)
		if got.code != 1 || !strings.Contains(got.stderr, file) || filesIn(t, dir)[secret] != before {
			t.Fatalf("%+v: got %+v, want a refusal that names the file", c, got)
		}

		// The machines still have the edited file.
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		mustInit(t, dir, "")
		initMustRefuse(t, dir, drop, "not every machine")
		markDeployed(t, dir)
		mustInit(t, dir, drop)
	}
}
