package upgrade_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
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

// testPackedLists checks that the current code reads a release's packed lists from a Raft snapshot, from the log
// and from a backup, and undoes a refresh of one.
func testPackedLists(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	// A list of this length is one packed value. The distance makes it so large that the log has it in pieces.
	const length, distance = 100_001, 150
	n, target := newNodes(t, 1)[0], newNodes(t, 1)[0]
	block := func(name string, first int) {
		var file strings.Builder
		for i := range length {
			fmt.Fprintln(&file, listed(first+i*distance))
		}
		run(t, bin.released, "block", "--from", servertest.WriteFile(t, "drop.txt", file.String()), "--name", name, "--url", n.adminURL(t))
	}
	export := func(n *node) string { return run(t, bin.released, "policies", "export", "--url", n.adminURL(t)) }
	check := func(n *node, wantExport string, firsts ...int) {
		t.Helper()
		for _, first := range firsts {
			for i, allowed := range map[int]string{-1: "1", 0: "0", length / 2: "0", length - 1: "0", length: "1"} {
				exchange{"RL.CHECK " + listed(first+i*distance), allowed}.check(t, n)
			}
		}
		if got := export(n); got != wantExport {
			t.Errorf("the export of %d bytes differs from the release's, which has %d", len(got), len(wantExport))
		}
	}

	const saved, refreshed, logged = 1000, 1000 + distance, 2000
	start(t, bin.released, n)
	block("saved", saved)
	stop(t, syscall.SIGTERM, n)
	run(t, bin.released, "cluster", "recover", "--dir", filepath.Join(n.dir, "data")) // writes a Raft snapshot
	start(t, bin.released, n)
	block("logged", logged)
	before := export(n)
	block("saved", refreshed)
	after, refresh := export(n), lastChange(t, n)
	backup := filepath.Join(t.TempDir(), "limits.backup")
	run(t, bin.released, "backup", backup, "--url", n.adminURL(t))

	restart(t, bin.current, n)
	check(n, after, refreshed, logged)
	run(t, bin.current, "undo", refresh, "--url", n.adminURL(t))
	check(n, before, saved, logged)

	start(t, bin.current, target)
	run(t, bin.current, "restore", backup, "--url", target.adminURL(t))
	check(target, after, refreshed, logged)
}
