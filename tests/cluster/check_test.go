package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestDeniedChecksSpareOtherClients sends RL.CHECK from 64 connections. Each request needs a unit
// from a large site bucket on one node, and from an exhausted team bucket on another node. The
// denied requests must never cause a denial for another client of the site, and only allowed
// requests may stay charged to the site's bucket.
func TestDeniedChecksSpareOtherClients(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		ask := func(line string) string { return all[0].Do(t, line) }
		ask("RL.POLICY.SET sites LIMIT 1000000 WINDOW 366d PER site SCOPE sites")
		ask("RL.POLICY.SET teams LIMIT 50 WINDOW 1s PER team SCOPE teams")
		harness.WaitPolicy(t, all, "teams")

		ask("RL.CHECK nobody ATTR site s")
		site, team := inspectedOwner(ask("RL.INSPECT nobody POLICY sites ATTR site s")), ""
		for i := 0; team == ""; i++ { // find a team whose bucket is on another node than the site's
			name := fmt.Sprint("team", i)
			ask("RL.CHECK nobody ATTR team " + name)
			if inspectedOwner(ask("RL.INSPECT nobody POLICY teams ATTR team "+name)) != site {
				team = name
			}
		}

		denied := harness.StartLoad(t, all, 64, "RL.CHECK crowd ATTR site s ATTR team "+team)
		stranger, err := harness.TryDial(t, all[1].Addr, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer stranger.Close()
		passed := int64(1) // the setup has already charged the site's bucket once
		for time.Since(denied.Begun) < 3*time.Second {
			reply, err := stranger.Try("RL.CHECK stranger ATTR site s")
			switch {
			case err != nil:
				t.Fatal(err)
			case strings.HasPrefix(reply, "[:1 "):
				passed++
			default:
				t.Fatalf("the other client gets %s", reply)
			}
		}
		crowd, _ := denied.Stop()
		denied.ExpectNoErrors()
		passed += crowd
		t.Logf("the other client passed %d times", passed-crowd-1)

		// A denied request may have taken a unit from the site's bucket. That charge is undone shortly
		// after the reply, so wait until the count is right.
		servertest.Eventually(t, "the used units equal the allowed requests", func() bool {
			left := harness.NumberAfter(ask("RL.INSPECT nobody POLICY sites ATTR site s"), "remaining :")
			return 1_000_000-left == passed
		})
	})
}

// inspectedOwner returns the name of the node that owns a bucket, from a reply of RL.INSPECT.
func inspectedOwner(reply string) string {
	_, rest, _ := strings.Cut(reply, "owner ")
	name, _, _ := strings.Cut(rest, " ")
	return name
}
