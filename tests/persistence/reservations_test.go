package persistence_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestReservationsSurviveRestarts starts requests with an ID, and ends them after a restart. Request
// IDs, concurrency leases, debt (units used beyond the limit) and calendar quotas must survive both
// a clean stop (loaded from the snapshot) and a kill (loaded from the journal).
func TestReservationsSurviveRestarts(t *testing.T) {
	t.Parallel()
	n := &harness.Node{Name: "n1", Dir: filepath.Join(t.TempDir(), "data"), Flags: []string{"--sync", "always"}}
	n.Start(t).ExpectReady(t)
	harness.SetReservePolicies(t, n)

	r := harness.Reserve(t, "stopped", "red", n)
	n.Stop(t)
	files, err := filepath.Glob(filepath.Join(n.Dir, "buckets", "*.snapshot"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	if got := servertest.Run(t, harness.ServerCommand(t, "inspect", files[0])); !strings.Contains(got.Stdout, "ID d24ec4f1a98c6e5b in flight: cost 900") {
		t.Errorf("rlserver inspect does not show the XXH64 hash of ID a: exit %d, %s", got.Exit, got.Stderr)
	}
	n.Start(t).ExpectReady(t)
	r.Settle(t, false, n)

	r = harness.Reserve(t, "killed", "blue", n)
	n.Kill(t)
	n.Start(t).ExpectReady(t)
	r.Settle(t, true, n)
}

// TestManyIDsSurviveRestarts checks that a key with 100,000 unfinished request IDs, the maximum,
// keeps all of them across a clean stop and a kill.
func TestManyIDsSurviveRestarts(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	const allow = "RL.ALLOW key 1000000 366d ALGO sliding-window"
	n := &harness.Node{Name: "n1", Dir: filepath.Join(t.TempDir(), "data")}
	n.Start(t).ExpectReady(t)
	harness.Dial(t, n.Addr, nil).Repeat(t, 100_000, allow+" COST 3 ID r#")
	n.Stop(t)

	n.Start(t, "--sync", "always").ExpectReady(t)
	c := harness.Dial(t, n.Addr, nil)
	c.Expect(t, allow+" COST 7", "[:1 :1000000 :699993 ")
	n.Kill(t)

	n.Start(t).ExpectReady(t)
	c = harness.Dial(t, n.Addr, nil)
	c.Repeat(t, 100_000, allow+" COST 1 ID r# END")
	c.Expect(t, allow+" COST 0", "[:1 :1000000 :899993 ")
}
