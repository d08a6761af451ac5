package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// machine is a temporary root for the packages' scripts. Their PATH holds only harmless programs,
// and stand-ins for those that would change the real machine.
type machine struct{ dir string }

const wants = "etc/systemd/system/multi-user.target.wants/rlserver.service"

// newMachine returns a machine with the given traits: debian (deb-systemd-invoke is installed),
// booted (systemd runs) and forbidding (policy-rc.d forbids all actions).
func newMachine(t *testing.T, traits string) machine {
	t.Helper()
	m := machine{t.TempDir()}
	programs := []string{"od", "tr", "mv", "rm"}
	if strings.Contains(traits, "debian") {
		programs = append(programs, "deb-systemd-invoke")
	}
	m.write(t, "etc/rlserver/rlserver.conf", "")
	m.write(t, "calls", "")
	m.write(t, "path/systemctl", "#!/bin/sh\necho \"$*\" >>"+m.dir+"/calls\n")
	for _, name := range []string{"getent", "chgrp"} {
		m.write(t, "path/"+name, "#!/bin/sh\n")
	}
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err != nil {
			servertest.Missing(t, "%v", err)
		}
		m.link(t, "path/"+name, path)
	}
	if strings.Contains(traits, "booted") {
		m.write(t, "run/systemd/system/file", "")
	}
	if strings.Contains(traits, "forbidding") {
		m.write(t, "usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
	}
	return m
}

func (m machine) write(t *testing.T, name, text string) {
	t.Helper()
	run(t, m.dir, "mkdir", "-p", filepath.Dir(name))
	if err := os.WriteFile(filepath.Join(m.dir, name), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

func (m machine) link(t *testing.T, name, target string) {
	t.Helper()
	run(t, m.dir, "mkdir", "-p", filepath.Dir(name))
	run(t, m.dir, "ln", "-s", target, name)
}

// call runs a script with its arguments, and returns the arguments of all calls of systemctl so far.
func (m machine) call(t *testing.T, command string) string {
	t.Helper()
	words := strings.Fields(command)
	script := moveBelow(m.dir, readFile(t, root+"/deploy/packages/"+words[0]))
	cmd := exec.Command("sh", append([]string{"-c", script}, words...)...)
	cmd.Env = []string{"PATH=" + m.dir + "/path", "DPKG_ROOT=" + m.dir} // deb-systemd-invoke finds policy-rc.d there
	if got := servertest.Run(t, cmd); got.Exit != 0 || strings.Contains(got.Stderr, "not found") {
		t.Fatalf("%s: %+v", command, got)
	}
	return strings.ReplaceAll(run(t, m.dir, "cat", "calls"), "\n", "; ")
}

// No script may enable, unmask or start the service. try-restart leaves a stopped one alone.
func TestScriptsControlTheService(t *testing.T) {
	servertest.Long(t)
	const stop = "stop rlserver-backup.timer rlserver-backup.service rlserver-gateway.service rlserver.service"
	const disable = "--no-reload disable rlserver-backup.timer rlserver-gateway.service rlserver.service"
	const restart = "daemon-reload; try-restart rlserver-gateway.service; try-restart rlserver.service"
	for _, test := range []struct{ traits, command, want string }{
		{"debian booted", "postinstall configure", "daemon-reload"},
		{"debian booted", "postinstall configure 0.2.0", restart},
		{"debian booted forbidding", "postinstall configure 0.2.0", "daemon-reload"},
		{"debian", "postinstall configure 0.2.0", ""},
		{"debian booted", "postinstall abort-upgrade 0.3.0", ""},
		{"debian booted", "preremove upgrade 0.3.0", ""},
		{"debian booted", "preremove remove", stop},
		{"debian booted forbidding", "preremove remove", ""},
		{"debian", "preremove remove", ""},
		{"debian booted", "postremove remove", "daemon-reload"},
		// rpm passes the number of versions that will be installed.
		{"booted", "postinstall 1", "daemon-reload"},
		{"booted", "postinstall 2", restart},
		{"", "postinstall 2", ""},
		{"booted", "preremove 1", ""},
		{"booted", "preremove 0", stop + "; " + disable},
		{"", "preremove 0", disable},
		{"booted", "postremove 0", "daemon-reload"},
	} {
		if got := newMachine(t, test.traits).call(t, test.command); got != test.want {
			t.Errorf("%s on a machine that is %q: systemctl got %q, want %q", test.command, test.traits, got, test.want)
		}
	}
}

// The service stays enabled until dpkg purges the package. A mask always stays.
func TestPurgeDisablesTheService(t *testing.T) {
	servertest.Long(t)
	const own = "etc/systemd/system/rlserver.service"
	for _, test := range []struct {
		command          string
		ownUnit, enabled bool
	}{
		{"postremove remove", false, true},
		{"postremove upgrade 0.3.0", false, true},
		{"postremove purge", false, false},
		{"postremove purge", true, true},
	} {
		m := newMachine(t, "")
		if test.ownUnit {
			m.write(t, own, "")
			m.link(t, wants, filepath.Join(m.dir, own))
		} else {
			m.link(t, own, os.DevNull)
			m.link(t, wants, m.dir+"/usr/lib/systemd/system/rlserver.service")
		}
		const timer = "etc/systemd/system/timers.target.wants/rlserver-backup.timer"
		m.link(t, timer, m.dir+"/usr/lib/systemd/system/rlserver-backup.timer")
		m.call(t, test.command)
		if _, err := os.Lstat(filepath.Join(m.dir, timer)); (err != nil) != (test.command == "postremove purge") {
			t.Errorf("%+v: the link that enables the timer: %v", test, err)
		}
		if _, err := os.Lstat(filepath.Join(m.dir, wants)); (err == nil) != test.enabled {
			t.Errorf("%+v: the link that enables the service: %v", test, err)
		}
		if _, err := os.Lstat(filepath.Join(m.dir, own)); err != nil {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
