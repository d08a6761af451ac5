package upgrade_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/servertest"
)

func listed(n int) string { return fmt.Sprintf("20.%d.%d.%d", n>>16, n>>8&255, n&255) }

// testLists refreshes a blocklist at each step of an upgrade, while a gateway stays old.
func testLists(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	const short, long = 2000, 100_001
	secret := gatewaySecret(t)
	nodes := newNodes(t, 2, append(bin.flags(), secret...)...)
	gateway := gatewayOf(t, "g1", nodes, secret...)
	start(t, bin.released, nodes...)
	start(t, bin.released, gateway)
	block := func(first, count int, want string) {
		t.Helper()
		var file strings.Builder
		for n := range count {
			fmt.Fprintln(&file, listed(first+n))
		}
		out, _ := exec.CommandContext(t.Context(), filepath.Join(bin.current, "rlserver"), "block",
			"--from", servertest.WriteFile(t, "drop.txt", file.String()), "--url", nodes[0].adminURL(t)).CombinedOutput()
		if !strings.Contains(string(out), want) {
			t.Fatalf("got %s, want %q", out, want)
		}
	}
	startsAt := func(first int) {
		t.Helper()
		for _, n := range []*node{nodes[0], nodes[1], gateway} {
			eventually(t, func() error {
				before, at := n.do("RL.CHECK", listed(first-1)), n.do("RL.CHECK", listed(first))
				if strings.Contains(before.String(), "blocklist") || !strings.Contains(at.String(), "blocklist") {
					return fmt.Errorf("%s answers %s and %s", n.name, before.String(), at.String())
				}
				return nil
			})
		}
	}
	block(1, short, "The block was stored")
	startsAt(1)
	for i, refusal := range []string{"a member is older than 0.4.0", "gateway g1 is too old"} {
		stop(t, syscall.SIGTERM, nodes[i])
		start(t, bin.current, nodes[i])
		block(2+i, short, "1 added, 1 removed")
		startsAt(2 + i)
		block(1, long, refusal)
	}
	run(t, bin.current, "undo", "1", "--url", nodes[0].adminURL(t))
	startsAt(2)
}
