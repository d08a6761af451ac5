package upgrade_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// testDirectories checks that the current code loads all policies and buckets from data directories
// of a release. It fills the directories by running size nodes of that release, and then
// stops or kills all of them.
func testDirectories(t *testing.T, bin binaries, size int, kill bool) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, size, append(bin.flags(), "--sync", "always")...)
	first := nodes[0]

	// The directories must contain a Raft snapshot, but a running node writes its first one after 30
	// seconds or more. "cluster recover" writes one at once, and the other nodes receive it when they
	// join.
	start(t, bin.released, first)
	setPolicies(t, first, "raft-snapshot")
	early, earlyQuotas := useFeatures(t, bin, first, "early"), makeMistakes(t, bin, nodes[:1], "early")
	stop(t, syscall.SIGTERM, first)
	run(t, bin.released, "cluster", "recover", "--dir", filepath.Join(first.dir, "data"))
	start(t, bin.released, first)
	start(t, bin.released, nodes[1:]...)
	settle(t, nodes)
	setPolicies(t, first, "raft-log")
	applyFile(t, bin.released, first)

	saved, changed, added := newBuckets(t, first, "saved", 1), newBuckets(t, first, "changed", 10), newBuckets(t, first, "added", 10)
	strict := []*bucket{newStrictBucket(t, first)}
	saved = append(saved, early.buckets...)
	chargeAll(t, first, slices.Concat(saved, changed, strict))
	for _, n := range nodes {
		n.retry(t, "RL.SAVE")
	}
	// What follows RL.SAVE is in the journal, but not in that snapshot.
	late, lateQuotas := useFeatures(t, bin, first, "late"), makeMistakes(t, bin, nodes, "late")
	added = append(added, late.buckets...)
	chargeAll(t, first, slices.Concat(changed, added))
	wantPolicies := policies(t, first)
	checkPolicies(t, nodes, wantPolicies)
	wantRecords := records(t, bin, first)
	checkRecords(t, bin, nodes, wantRecords)

	signal, files := syscall.SIGTERM, []string{"raft/log.db", "raft/snapshots/*/state.bin", "buckets/*.snapshot"}
	if kill {
		signal, files = syscall.SIGKILL, append(files, "buckets/*.journal")
	}
	stop(t, signal, nodes...)
	for _, n := range nodes {
		for _, pattern := range files {
			if found, _ := filepath.Glob(filepath.Join(n.dir, "data", pattern)); len(found) == 0 {
				t.Fatalf("%s has no %s, so the test does not cover that format", n.name, pattern)
			}
		}
	}

	buckets := slices.Concat(saved, changed, added)
	restore := []string{"restore", "--buckets"}
	for _, n := range nodes {
		copied := filepath.Join(t.TempDir(), "copy")
		must(t, os.CopyFS(copied, os.DirFS(filepath.Join(n.dir, "data", "buckets"))))
		restore = append(restore, copied)
	}

	start(t, bin.current, nodes...)
	checkPolicies(t, nodes, wantPolicies)
	checkRecords(t, bin, nodes, wantRecords)
	checkBuckets(t, nodes, buckets)
	early.checkAndEnd(t, nodes)
	late.checkAndEnd(t, nodes)
	earlyQuotas.checkAndUndo(t, bin, nodes)
	lateQuotas.checkAndUndo(t, bin, nodes)
	if !kill {
		checkBuckets(t, nodes, strict)
	} else if used := strict[0].used(t, first); used != strict[0].limit {
		t.Errorf("the strict bucket has %d used units after a crash, want all", used)
	}
	for _, n := range nodes {
		info, err := n.do("INFO", "persistence").ToString()
		if err != nil || !strings.Contains(info, "buckets_damaged:0\r\n") {
			t.Errorf("%s found damage: %v\n%s", n.name, err, info)
		}
	}
	chargeAll(t, first, buckets)
	checkBuckets(t, nodes, buckets)
	checkRestore(t, bin, first, restore, changed)
	first.retry(t, "RL.POLICY.SET", "upgraded", "LIMIT", "1", "WINDOW", "1s")
	checkPolicies(t, nodes, policies(t, first))
}

// checkRestore checks that a forced restore of the release's files undoes the last charge of buckets.
func checkRestore(t *testing.T, bin binaries, n *node, restore []string, buckets []*bucket) {
	t.Helper()
	run(t, bin.current, append(restore, "--force", "--url", n.adminURL(t))...)
	for _, b := range buckets {
		b.allowed.Add(-1)
	}
	checkBuckets(t, []*node{n}, buckets)
}

// applyFile adds a policy with "policies apply", which has its own type of Raft log entry.
func applyFile(t *testing.T, bin string, n *node) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "policies.yaml")
	text := fmt.Sprintf("policies:\n  - {name: file-%s, limit: 7, window: 1d, client: 'acme ', per: CLIENT}\n", n.name)
	must(t, os.WriteFile(file, []byte(text), 0o600))
	run(t, bin, "policies", "apply", "--keep", "--url", n.adminURL(t), file)
}

func (n *node) adminURL(t *testing.T) string {
	t.Helper()
	url, err := n.url("admin-addr")
	must(t, err)
	return url
}

// url returns the URL of the HTTP listener that a setting such as admin-addr opens.
func (n *node) url(setting string) (string, error) {
	addr := regexp.MustCompile(`"` + setting + `":"([^"]+)"`).FindStringSubmatch(n.server.Log())
	if addr == nil {
		return "", fmt.Errorf("%s did not log its %s", n.name, setting)
	}
	return "http://" + addr[1], nil
}

// run runs a subcommand of the binary in bin, and returns its output.
func run(t *testing.T, bin string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), filepath.Join(bin, "rlserver"), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("rlserver %q: %v\n%s", args, err, out)
	}
	return string(out)
}
