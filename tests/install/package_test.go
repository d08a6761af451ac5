package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestDebianPackage(t *testing.T) {
	servertest.Long(t)
	servertest.Need(t, "dpkg-deb", "--version")
	servertest.Need(t, "redis-cli", "--version")
	servertest.Need(t, "man", "--version")
	trackSources(t)
	dir := t.TempDir()
	run(t, root, "make", "dist", "PGO=off", "DIST="+dir, "TARGETS=linux/"+runtime.GOARCH, "FORMATS=deb",
		"VERSION=1.2.3", "COMMIT=0123456789ab")
	run(t, dir, "sha256sum", "--check", "SHA256SUMS")
	deb := "rlserver_1.2.3_linux_" + runtime.GOARCH + ".deb"
	run(t, dir, "dpkg-deb", "--extract", deb, ".")
	if got := run(t, dir, "dpkg-deb", "--info", deb, "conffiles"); got != "/etc/rlserver/rlserver.conf" {
		t.Errorf("an upgrade keeps %q, want the configuration file", got)
	}
	if got := run(t, dir, "dpkg-deb", "--field", deb, "Recommends"); got != "tzdata, tzdata-legacy, ca-certificates" {
		t.Errorf("the package recommends %q, want the time zones and the certificate authorities", got)
	}
	if got := run(t, dir, "usr/bin/rlserver", "--version"); got != "rlserver 1.2.3+0123456789ab" {
		t.Errorf("--version prints %q", got)
	}
	for shell, file := range map[string]string{
		"bash": "bash-completion/completions/rlserver",
		"zsh":  "zsh/vendor-completions/_rlserver",
		"fish": "fish/vendor_completions.d/rlserver.fish",
	} {
		if run(t, dir, "cat", "usr/share/"+file) != run(t, dir, "usr/bin/rlserver", "completion", shell) {
			t.Errorf("%s is not the completion for %s", file, shell)
		}
	}
	manual := servertest.Run(t, exec.Command("man", "--warnings", "-M", dir+"/usr/share/man", "rlserver"))
	for _, want := range []string{"rlserver 1.2.3", "--max-memory bytes", "rlserver explain 192.0.2.7 --endpoint 'POST /login'"} {
		if !strings.Contains(manual.Stdout, want) || manual.Stderr != "" {
			t.Errorf("the man page lacks %q, or has warnings: %s", want, manual.Stderr)
		}
	}
	t.Run("sandbox", func(t *testing.T) { testSandbox(t, dir+"/usr/bin") })

	// The installation script needs root and changes the machine, so write the secrets here.
	const password = "a password for the test"
	for name, text := range map[string]string{
		"rlserver.conf": readBelow(t, dir, "etc/rlserver/rlserver.conf"),
		"app.secret":    password,
		"admin.secret":  "another password for the test",
	} {
		servertest.ReplaceFile(t, filepath.Join(dir, "etc/rlserver", name), []byte(text))
	}
	start := regexp.MustCompile(`(?m)^ExecStart=(.*)`).FindStringSubmatch(readBelow(t, dir, "usr/lib/systemd/system/rlserver.service"))
	if start == nil {
		t.Fatal("the unit has no ExecStart")
	}
	command := strings.Fields(start[1])
	server := servertest.New(filepath.Dir(command[0]), dir, command[1:]...)
	servertest.Start(t, server.Cmd, func() {
		if t.Failed() {
			t.Log(server.Log())
		}
	})
	servertest.Eventually(t, "the server is ready", func() bool { return strings.Contains(server.Log(), `"msg":"ready"`) })

	t.Run("backup", func(t *testing.T) { testBackupUnit(t, dir, server.Log()) })

	throttle := func(flags ...string) string {
		args := append(flags, "-u", "redis://"+server.Addr, "CL.THROTTLE", "user", "0", "1", "3600")
		return servertest.Run(t, exec.Command("redis-cli", args...)).Stdout
	}
	if got := throttle(); !strings.HasPrefix(got, "NOAUTH") {
		t.Errorf("without the password: got %q", got)
	}
	for _, denied := range []string{"0\n", "1\n"} {
		if got := throttle("-a", password); !strings.HasPrefix(got, denied) {
			t.Errorf("got %q, want a reply that starts with %q", got, denied)
		}
	}

	t.Run("reload", func(t *testing.T) { testReload(t, dir) })
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// readBelow returns a file of the package that is unpacked in dir. It moves the file's absolute paths below dir.
func readBelow(t *testing.T, dir, name string) string {
	t.Helper()
	return moveBelow(dir, readFile(t, filepath.Join(dir, name)))
}

// moveBelow moves the absolute paths in text below dir.
func moveBelow(dir, text string) string {
	return regexp.MustCompile(`/(etc|run|usr|var)/`).ReplaceAllString(text, dir+"$0")
}

func TestDistRejectsBadSettings(t *testing.T) {
	for _, test := range []struct{ version, targets, formats, want string }{
		{"v1", "linux/amd64", "deb", `VERSION must look like 1.2.3 or 1.2.3-rc.1, got "v1"`},
		{"1.2.3", "linux", "deb", `got "linux"`},
		{"1.2.3", "linux/amd64", "msi", `got "msi"`},
		{"1.2.3", "darwin/arm64", "deb", "darwin/arm64 has no deb or rpm"},
	} {
		t.Setenv("VERSION", test.version)
		got := servertest.Run(t, exec.Command(root+"/scripts/dist", t.TempDir(), test.targets, test.formats))
		if got.Exit != 1 || !strings.Contains(got.Stderr, test.want) {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}
