package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// sharingSSH runs commands on this machine, after a login script that prints a text. Like ssh, it connects only if
// there is no master connection for the host.
const sharingSSH = `socket=/none master=
while [ "$1" = -o ]; do
	case $2 in ControlPath=*) socket=${2#*=} ;; ControlPersist=*) master=1 ;; esac
	shift 2
done
if [ "$1" = -O ]; then echo "close ${socket##*@}" >>"$WORK/log" && exit; fi
socket=$(echo "$socket" | sed "s/%C/$1/")
[ -e "$socket" ] || echo "connect ${1#*@}" >>"$WORK/log"
[ -z "$master" ] || touch "$socket"
printf 'Welcome. '
exec sh -c "$2"`

func TestDeployConnectsOnceAndRestartsNothing(t *testing.T) {
	dir, work := t.TempDir(), t.TempDir()
	mustInit(t, dir, "a b c")
	for name, script := range map[string]string{
		"ssh":       sharingSSH,
		"tar":       "exit 127",
		"systemctl": `[ "$1" != restart ] || echo "$*" >>"$WORK/log"`,
		"rlserver":  `case $1 in health) echo ok ;; esac`,
	} {
		if err := os.WriteFile(work+"/"+name, []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	want := "connect a\nconnect b\nconnect c\n"
	for _, host := range []string{"a", "b", "c"} {
		servertest.ReplaceFile(t, dir+"/"+host+"/install", []byte(`diff -r "${0%/*}" "$OUT/`+host+`" && echo installed >>"$WORK/log"`))
		servertest.ReplaceFile(t, dir+"/"+host+"/an empty file", nil)
		want += "installed\n"
	}
	want += "close a\nclose b\nclose c\n"

	cmd := exec.Command("sh", dir+"/operator/deploy")
	cmd.Env = []string{"PATH=" + work + ":" + os.Getenv("PATH"), "WORK=" + work, "OUT=" + dir}
	got := servertest.RunToEnd(t, cmd)
	log, _ := os.ReadFile(work + "/log") // a missing log differs too
	if got.Exit != 0 || string(log) != want || strings.Contains(got.Stdout, "the wait for") {
		t.Errorf("got %+v and the log\n%swant\n%s", got, log, want)
	}
}
