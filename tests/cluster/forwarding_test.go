package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestFiftyConnections checks that a limit of 100 requests a second holds for the whole cluster when
// 50 connections, spread over all nodes, request the same key.
func TestFiftyConnections(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		for _, algorithm := range []string{"token-bucket", "sliding-log", "sliding-window"} {
			c := harness.StartLoad(t, all, 50, "RL.ALLOW fifty:"+algorithm+" 100 1s ALGO "+algorithm)
			c.After(3 * time.Second)
			allowed, took := c.Stop()
			c.ExpectNoErrors()
			most := int64(100 + 100*took.Seconds() + 1)
			if allowed > most || allowed < 200 {
				t.Errorf("%s: %d passed in %s, at most %d may", algorithm, allowed, took, most)
			}
		}
	})
}

// TestOwnerDies kills the node that owns three strict buckets (ONLOSS empty: no units after a data
// loss). Each has its own algorithm and is under load from 50 connections. No limit may be exceeded,
// and requests for another key must get no errors.
func TestOwnerDies(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		algorithms := []string{"token-bucket", "sliding-log", "sliding-window"}
		strict := map[string]*harness.Load{}
		for _, algorithm := range algorithms {
			all[0].Do(t, fmt.Sprintf("RL.POLICY.SET %s LIMIT 50 WINDOW 1s ALGO %s CLIENT {vault}%s ONERROR closed ONLOSS empty", algorithm, algorithm, algorithm))
			harness.WaitPolicy(t, all, algorithm)
		}
		for _, algorithm := range algorithms {
			strict[algorithm] = harness.StartLoad(t, all, 50, "RL.CHECK {vault}"+algorithm)
		}
		other := harness.StartLoad(t, all, 6, "RL.ALLOW other 1000 1s")
		other.After(time.Second)
		var owner []string
		servertest.Eventually(t, "a node reports the owner of the strict keys", func() bool {
			reply, err := all[1].Try("RL.INSPECT {vault}token-bucket POLICY token-bucket")
			owner = strings.Fields(strings.Trim(reply, "[]"))
			return err == nil && strings.HasPrefix(reply, "[")
		})
		dead := all[0]
		for _, n := range all {
			for i, word := range owner {
				if word == "owner" && i+1 < len(owner) && owner[i+1] == n.Name {
					dead = n
				}
			}
		}
		dead.Kill(t)
		other.After(6 * time.Second)
		for _, algorithm := range algorithms {
			c := strict[algorithm]
			allowed, took := c.Stop()
			c.ExpectNoErrors()
			if most := int64(50 + 50*took.Seconds() + 1); allowed > most || allowed < 60 {
				t.Errorf("%s: %d passed in %s, at most %d may", algorithm, allowed, took, most)
			}
		}
		other.Stop()
		other.ExpectNoErrors()
	})
}
