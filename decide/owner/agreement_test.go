package owner_test

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// A client cannot tell whether its node is the owner, or sends its operations to the owner.
func TestAllWaysToAnOwnerAgree(t *testing.T) {
	lines := []string{
		"RL.ALLOW KEY 5 1m COST 2", "RL.ALLOW KEY 5 1m ALGO leaky-bucket", "RL.ALLOW KEY 5 1m ALGO fixed-window",
		"RL.ALLOW KEY 5 1m PAUSE 3s", "RL.CHECK KEY COST 2", "RL.CHECK KEY COST 3",
		"RL.REFUND KEY 1", "RL.REFUND KEY 2 POLICY quota", "RL.REFUND KEY 1 POLICY rate",
		"RL.RESET KEY", "RL.RESET KEY POLICY rate", "RL.RESET KEY POLICY *", "DEL KEY",
		"RL.INSPECT KEY", "RL.INSPECT KEY POLICY rate", "RL.INSPECT KEY POLICY quota", "RL.USAGE KEY PREVIOUS", "RL.EXPLAIN KEY",
		"EXISTS KEY", "EXISTS KEY KEY other", "TYPE KEY", "GET KEY", "TTL KEY", "PTTL KEY", "PEXPIRETIME KEY",
		"OBJECT ENCODING KEY", "OBJECT IDLETIME KEY", "MEMORY USAGE KEY",
	}
	ways := []struct {
		name string
		node int
		*memcluster.Cluster
	}{{name: "the owner", node: 1}, {name: "another node"}}
	for i := range ways {
		way := &ways[i]
		way.Cluster = memcluster.NewPair(t, policy.OnErrorError)
		way.Nodes[0].MustSend("RL.POLICY.SET rate LIMIT 4 WINDOW 1m PENALTY 10s",
			"RL.POLICY.SET quota LIMIT 50 WINDOW 1d ALGO fixed-window SCOPE quota")
	}
	source := regexp.MustCompile(` [01]\]$`) // of RL.CHECK
	key, random := memcluster.KeyOn(1, "k"), rand.New(rand.NewPCG(1, 2))
	for step := range 3000 {
		line := strings.ReplaceAll(lines[random.IntN(len(lines))], "KEY", key)
		var want string
		for i, way := range ways {
			way.Advance(int64(1500 * time.Millisecond)) // ends cached denials
			got := way.Nodes[way.node].Send(line)
			if strings.HasPrefix(line, "RL.CHECK") {
				got = source.ReplaceAllString(got, "")
			}
			if i == 0 {
				want = got
			} else if got != want {
				t.Fatalf("step %d, %s through %s:\n got %s\nwant %s", step, line, way.name, got, want)
			}
		}
	}
}
