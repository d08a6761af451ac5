package decide_test

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// RL.CHECK on either of two nodes replies exactly like a standalone server. For a cached denial,
// only the field "allowed" must agree, because the other fields may describe a different scope.
func TestClusterCheckMatchesStandalone(outer *testing.T) {
	pair := memcluster.NewPair(outer, policy.OnErrorClosed)
	single := standalone(outer, pair.Clock)
	reference := single.Nodes[0]
	rules := []string{
		"LIMIT 9 WINDOW 10s", "LIMIT 5 WINDOW 1s BURST 3", "LIMIT 7 WINDOW 13ms", "LIMIT 5 WINDOW 1s ALGO leaky-bucket",
		"LIMIT 4 WINDOW 2s ALGO sliding-log", "LIMIT 6 WINDOW 3s ALGO sliding-window", "LIMIT 3 WINDOW 1s ALGO fixed-window",
	}
	rapid.Check(outer, func(t *rapid.T) {
		pair.Restart()
		single.Restart()
		for _, name := range []string{"mine SCOPE a", "ours SCOPE b PER team", "all SCOPE c PER -"} {
			set := "RL.POLICY.SET " + name + " " + rapid.SampledFrom(rules).Draw(t, name)
			pair.Nodes[0].MustSend(set)
			reference.MustSend(set)
		}
		for range rapid.IntRange(1, 60).Draw(t, "requests") {
			pause := rapid.SampledFrom([]int64{0, millisecond, 50 * millisecond, 400 * millisecond, 2 * second}).Draw(t, "pause")
			pair.Advance(pause)
			line := fmt.Sprintf("RL.CHECK client-%d ATTR team %d COST %d", rapid.IntRange(0, 1).Draw(t, "client"),
				rapid.IntRange(0, 1).Draw(t, "team"), rapid.IntRange(0, 3).Draw(t, "cost"))
			got := strings.TrimSpace(pair.Nodes[rapid.IntRange(0, 1).Draw(t, "node")].Send(line))
			want := strings.TrimSpace(reference.Send(line))
			// A last field (source) of 1 marks a cached denial. Compare only its field "allowed".
			if strings.HasSuffix(got, " 1]") {
				got, want = got[:3], want[:3]
			}
			if got != want {
				t.Fatalf("%s: %s, want %s", line, got, want)
			}
		}
	})
}

// standalone returns a single server.
func standalone(t *testing.T, clock memcluster.Clock) *memcluster.Cluster {
	t.Helper()
	return memcluster.New(t, memcluster.Options{Members: 1, Clock: clock})
}
