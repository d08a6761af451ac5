package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// testBackupUnit checks the units of the package in dir, and runs the backup as systemd would, against the server with this log.
func testBackupUnit(t *testing.T, dir, log string) {
	t.Helper()
	servertest.Need(t, "systemd-analyze", "--version")
	servertest.Need(t, "strace", "-o", os.DevNull, "true")
	const name = "usr/lib/systemd/system/rlserver-backup"
	text := readBelow(t, dir, name+".service")
	servertest.ReplaceFile(t, filepath.Join(dir, name+".service"), []byte(text))
	run(t, dir, "systemd-analyze", "security", "--offline=true", "--threshold=25", name+".service")
	got := servertest.Run(t, exec.Command("systemd-analyze", "verify", dir+"/"+name+".service", dir+"/"+name+".timer"))
	if got.Exit != 0 || strings.Contains(got.Stderr, "rlserver-backup") {
		t.Errorf("systemd-analyze verify: %+v", got)
	}

	setting := func(name string) []string { return captures(`(?m)^`+name+`=(.*)`, text) }
	cmd := exec.Command("strace", "-f", "-o", dir+"/trace", "/bin/sh", "-c", "exec "+setting("ExecStart")[0])
	cmd.Env = append(setting("Environment"), "RLSERVER_CLI_URL=http://"+captures(`"admin-addr":"(.*?)"`, log)[0]) // a free port
	got = servertest.Run(t, cmd)
	files, _ := filepath.Glob(dir + "/var/lib/" + setting("StateDirectory")[0] + "/*.backup")
	if got.Exit != 0 || got.Stderr != "" || len(files) != 1 {
		t.Errorf("%+v, and the directory that the unit may write has %q", got, files)
	}
	allowed := systemCalls(t, setting("SystemCallFilter"))
	for _, call := range captures(`(?m)^\d+ +(\w+)\(`, readFile(t, dir+"/trace")) {
		if !slices.Contains(allowed, call) {
			t.Errorf("the backup uses %s, which the unit forbids", call)
		}
	}
}

// captures returns the first group of each match.
func captures(pattern, text string) (all []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}
	return all
}
