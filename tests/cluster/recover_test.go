package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestClusterRecover checks "rlserver cluster recover" after two of three nodes are permanently
// lost. The survivor must continue as the only Raft voter with all policies, and a node with an
// empty data directory must be able to join it.
func TestClusterRecover(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		dirs := t.TempDir()
		secret := filepath.Join(dirs, "secret")
		if err := os.WriteFile(secret, []byte("0123456789abcdef0123456789abcdef\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		run := func(name string, more ...string) *harness.Server {
			return harness.StartServer(t, append([]string{
				"--dir", filepath.Join(dirs, name), "--node-name", name, "--cluster-secret-file", secret, "--bus-addr", "127.0.0.1:0",
			}, more...)...)
		}
		first := run("n1", "--bootstrap-expect", "1")
		second, third := run("n2", "--join", first.BusAddr), run("n3", "--join", first.BusAddr)
		c := harness.Dial(t, third.Addr, nil)
		if reply := c.Do(t, "RL.POLICY.SET a LIMIT 5 WINDOW 1s"); !strings.HasPrefix(reply, ":") {
			t.Fatal(reply)
		}
		recovers := func() servertest.Result {
			return harness.Run(t, "cluster", "recover", "--dir", filepath.Join(dirs, "n3"))
		}
		if got := recovers(); got.Exit != 1 || !strings.Contains(got.Stderr, "in use by another process") {
			t.Errorf("the node runs: %+v", got)
		}
		for _, s := range []*harness.Server{first, second, third} {
			s.Stop(t)
		}
		old := &harness.Node{Name: "n1", Dir: filepath.Join(dirs, "n1")}
		old.Start(t).ExpectExit(t, "belongs to a cluster with 2 other nodes: set --cluster-secret-file or --bus-cert to connect to them")
		if got := recovers(); got.Exit != 0 || !strings.Contains(got.Stdout, "is the only voter") {
			t.Fatalf("%+v", got)
		}
		survivor := run("n3")
		c = harness.Dial(t, survivor.Addr, nil)
		for _, command := range []string{"RL.POLICY.SET b LIMIT 6 WINDOW 1s", "RL.POLICY.GET a", "RL.NODE.REMOVE n1", "RL.NODE.REMOVE n2"} {
			if reply := c.Do(t, command); strings.HasPrefix(reply, "-") {
				t.Errorf("%s: %s", command, reply)
			}
		}
		fresh := run("n4", "--join", survivor.BusAddr)
		if reply := harness.Dial(t, fresh.Addr, nil).Do(t, "RL.POLICY.GET b"); !strings.Contains(reply, "b") {
			t.Errorf("the new node: %s", reply)
		}
		// A lost node's data may have diverged from the recovered cluster. So the node cannot rejoin with
		// its old directory, even after RL.NODE.ADD.
		if reply := c.Do(t, "RL.NODE.ADD n1"); reply != "+OK" {
			t.Error(reply)
		}
		old.SecretFile = secret
		old.Start(t, "--join", survivor.BusAddr)
		why, _ := old.ExpectLog(t, "the node is not part of its cluster yet")["err"].(string)
		if !strings.Contains(why, "this is cluster ") || !strings.Contains(why, "must start with an empty directory") {
			t.Errorf("a former member gets %q", why)
		}
		old.Stop(t)
	})
}

func TestClusterCommandMistakes(t *testing.T) {
	dir := t.TempDir()
	for args, want := range map[string]string{
		"":                       "want drain, undrain, remove, watch, wait or recover",
		"mend":                   `want drain, undrain, remove, watch, wait or recover, got "mend"`,
		"recover":                "--dir must name",
		"recover --dir " + dir:   "is not the data directory of a node",
		"recover --dir a b":      `unexpected argument "b"`,
		"recover --directory /x": "unknown flag: --directory",
	} {
		got := harness.Run(t, append([]string{"cluster"}, strings.Fields(args)...)...)
		if got.Exit != 1 || !strings.Contains(got.Stderr, want) {
			t.Errorf("%q: %+v", args, got)
		}
	}
}
