package upgrade_test

import (
	"fmt"
	"strings"
	"testing"
)

// testOperations reads, refunds and resets buckets through every node of a cluster with two releases, whichever
// of them owns the bucket.
func testOperations(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 3)
	launch(t, bin.current, nodes[:2]...)
	launch(t, bin.released, nodes[2])
	awaitReady(t, nodes...)
	settle(t, nodes)
	nodes[0].retry(t, strings.Fields("RL.POLICY.SET p LIMIT 10 WINDOW 366d")...)
	awaitApplied(t, nodes)
	steps := [][2]string{
		{"RL.ALLOW KEY 10 366d COST 8", `^\[1 10 2 `},
		{"RL.REFUND KEY 3", `^\[3 5\]`},
		{"RL.INSPECT KEY", "algorithm:token-bucket burst:10 .* key:k.* limit:10 .* remaining:5 "},
		{"EXISTS KEY unknown KEY", "^2$"},
		{"TTL KEY", `^158\d{5}$`}, // half a year
		{"OBJECT ENCODING KEY", "^token-bucket$"},
		{"RL.RESET KEY", "^1$"},
		{"RL.REFUND KEY 3", `^\[0 <nil>\]`},
		{"TYPE KEY", "^none$"},

		{"RL.CHECK KEY COST 8", `^\[1 10 2 `},
		{"RL.REFUND KEY 1 POLICY p", `^\[1 3\]`},
		{"RL.INSPECT KEY POLICY p", "policy:p remaining:3 "},
		{"RL.RESET KEY POLICY p", "^1$"},
		{"RL.RESET KEY POLICY p", "^0$"},
	}
	for i := range 60 {
		n, key := nodes[i%len(nodes)], fmt.Sprint("k", i)
		for _, step := range steps {
			line := strings.ReplaceAll(step[0], "KEY", key)
			reply, err := n.do(strings.Fields(line)...).ToAny()
			if err == nil {
				err = matches(fmt.Sprint(reply), step[1])
			}
			if err != nil {
				t.Fatalf("%s on %s: %v", line, n.name, err)
			}
		}
	}
}
