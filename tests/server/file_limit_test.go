package server_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/tests/harness"
)

// TestFewFiles checks that a server with a low open file limit lowers --max-clients, so that
// connections cannot use up the file descriptors that it needs to save buckets to disk.
func TestFewFiles(t *testing.T) {
	server := harness.ServerCommand(t, "--dir", t.TempDir(), "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--log-format", "json")
	few := exec.Command("sh", append([]string{"-c", `ulimit -n 64 && exec "$0" "$@"`}, server.Args...)...)
	few.Env = server.Env
	s := harness.StartCommand(t, few)
	if !strings.Contains(s.Log.String(), "the open file limit allows fewer clients than --max-clients") {
		t.Errorf("the warning is missing:\n%s", s.Log)
	}
	first := harness.Dial(t, s.Addr, nil)
	for range 100 {
		if c, err := harness.TryDial(t, s.Addr, nil); err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
	}
	first.Expect(t, "RL.ALLOW k 5 1h", "[:1 :5 :4 :0 :720000]")
	first.Expect(t, "RL.SAVE", "+OK")
	if got := first.Do(t, "INFO clients"); !strings.Contains(got, "maxclients:32\r\n") {
		t.Errorf("INFO: %s", got)
	}
	first.Expect(t, "CONFIG SET maxclients 33",
		"-ERR CONFIG SET failed (possibly related to argument 'maxclients') - at most 32 clients can be served with an open file limit of 64, got 33")
}
