package install

import (
	"crypto/tls"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const unit = root + "/deploy/systemd/rlserver.service"

func TestUnitHasASandbox(t *testing.T) {
	servertest.Need(t, "systemd-analyze", "--version")
	// systemd rates the exposure from 0 to 100, and fails above the threshold.
	run(t, ".", "systemd-analyze", "security", "--offline=true", "--threshold=25", unit)

	text := regexp.MustCompile(`(?m)^(Exec\w+=)\S+`).ReplaceAllString(readFile(t, unit), "$1/bin/sh")
	got := servertest.Run(t, exec.Command("systemd-analyze", "verify", servertest.WriteFile(t, "rlserver.service", text)))
	if got.Exit != 0 || strings.Contains(got.Stderr, "rlserver.service") {
		t.Errorf("systemd-analyze verify: %+v", got)
	}
}

func TestUnitWaitsForTheClock(t *testing.T) {
	if after := unitSetting(t, "After"); !slices.Contains(after, "time-sync.target") {
		t.Errorf("the unit starts after %q", after)
	}
}

// With any other type, a reload could come before the process handles SIGHUP.
func TestUnitWaitsForTheProcess(t *testing.T) {
	if kind := unitSetting(t, "Type"); !slices.Equal(kind, []string{"notify"}) {
		t.Errorf("the unit has the type %q", kind)
	}
}

// unitSetting returns the words of a setting that the unit has once.
func unitSetting(t *testing.T, name string) []string {
	t.Helper()
	all := regexp.MustCompile(`(?m)^`+name+`=(.*)`).FindAllStringSubmatch(readFile(t, unit), -1)
	if len(all) != 1 {
		t.Fatalf("the unit sets %s %d times, want once", name, len(all))
	}
	return strings.Fields(all[0][1])
}

// systemCalls replaces systemd's groups in names, such as @basic-io, with their system calls.
func systemCalls(t *testing.T, names []string) (calls []string) {
	t.Helper()
	for _, name := range names {
		if !strings.HasPrefix(name, "@") {
			calls = append(calls, name)
			continue
		}
		list := regexp.MustCompile(`#.*`).ReplaceAllString(run(t, ".", "systemd-analyze", "syscall-filter", name), "")
		calls = append(calls, systemCalls(t, strings.Fields(list)[1:])...)
	}
	return calls
}

// testSandbox traces the server in bin while it starts a cluster, serves TLS, reloads and stops.
// The unit must allow all that it does.
func testSandbox(t *testing.T, bin string) {
	t.Helper()
	servertest.Need(t, "systemd-analyze", "--version")
	servertest.Need(t, "strace", "-o", os.DevNull, "true")
	calls, families := systemCalls(t, unitSetting(t, "SystemCallFilter")), unitSetting(t, "RestrictAddressFamilies")

	dir, secure := t.TempDir(), servertest.FreeAddr(t)
	authority := servertest.NewAuthority(t, "sandbox")
	files := authority.Files(t)
	server := servertest.New(bin, dir, "--tls-addr", secure, "--tls-cert", files.Cert, "--tls-key", files.Key,
		"--http-addr", "127.0.0.1:0", "--grpc-addr", "127.0.0.1:0",
		"--bus-addr", servertest.FreeAddr(t), "--bootstrap-expect", "1",
		"--cluster-secret-file", servertest.WriteFile(t, "secret", "a secret for the cluster of the test"))
	// With -D the server stays the test's child, so it gets the signals and ends with the test.
	cmd := exec.Command("strace", append([]string{"-D", "-f", "-o", dir + "/trace"}, server.Args...)...)
	cmd.Stderr = server.Stderr
	process := servertest.Start(t, cmd, func() {
		if t.Failed() {
			t.Log(server.Log())
		}
	})
	servertest.Eventually(t, "the server is ready", func() bool { return strings.Contains(server.Log(), `"msg":"ready"`) })
	conn, err := tls.Dial("tcp", secure, authority.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.Close()
	for _, command := range []string{"RL.POLICY.SET all LIMIT 9 WINDOW 1h", "RL.CHECK client", "INFO", "RL.SAVE"} {
		run(t, dir, append([]string{"redis-cli", "-e", "-u", "redis://" + server.Addr}, strings.Fields(command)...)...)
	}
	send := func(signal syscall.Signal, message string) {
		if err := cmd.Process.Signal(signal); err != nil {
			t.Fatal(err)
		}
		servertest.Eventually(t, message, func() bool { return strings.Contains(server.Log(), message) })
	}
	send(syscall.SIGHUP, "users reloaded")
	send(syscall.SIGTERM, "stopped")
	if err := process.Wait(t); err != nil {
		t.Fatal(err)
	}

	trace := readFile(t, dir+"/trace")
	for pattern, allowed := range map[string][]string{`(?m)^\d+ +(\w+)\(`: calls, ` socket\((\w+)`: families} {
		used := map[string]bool{}
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(trace, -1) {
			used[match[1]] = true
		}
		if len(used) == 0 {
			t.Errorf("nothing in the trace matches %s", pattern)
		}
		for name := range used {
			if !slices.Contains(allowed, name) {
				t.Errorf("the server uses %s, which the unit forbids", name)
			}
		}
	}
}
