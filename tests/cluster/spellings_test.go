package cluster_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func TestOperatorFindsBucketsOfUserAndIP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		all[0].Do(t, "RL.POLICY.SET users PER user ENDPOINT /users/:id LIMIT 3 WINDOW 1h")
		all[0].Do(t, "RL.POLICY.SET logins PER ip ENDPOINT /login LIMIT 2 WINDOW 1h")
		harness.WaitPolicy(t, all, "logins")
		for _, c := range []struct{ check, who, policy, reset string }{
			{"ada URI /users/7", "ada", "users", "3 of 3"},
			{"bob URI /login ADDRESS 192.0.2.7", "192.0.2.7", "logins", "2 of 2"},
			{"bob URI /login ADDRESS 2001:db8::7", "2001:db8::7", "logins", "2 of 2"},
		} {
			for _, n := range all {
				n.Do(t, "RL.CHECK "+c.check)
			}
			if got := all[0].Do(t, "RL.USAGE "+c.check); !strings.Contains(got, "remaining :0") {
				t.Errorf("RL.USAGE %s: %s", c.check, got)
			}
			if got := all[1].Do(t, "RL.USAGE ada ALL"); c.who == "ada" && !strings.Contains(got, "used :3") {
				t.Errorf("RL.USAGE ALL: %s", got)
			}
			expectOutput(t, all[2], "reset "+c.who, 0, c.policy, c.reset)
		}
		all[0].Do(t, "RL.CHECK ada URI /users/7")
		expectOutput(t, all[1], "explain ada", 0, "users")
		if got := all[2].Do(t, "RL.RESET ada POLICY *"); got != ":1" {
			t.Errorf("RL.RESET: %s", got)
		}
		all[0].Do(t, "RL.POLICY.SET seats PER client,user LIMIT 3 WINDOW 1h")
		expectOutput(t, all[0], "reset ada", 0, "may have further buckets", "seats (by client, user)")
	})
}

// expectListed looks for texts in rlserver policies list and on the status page, which it returns.
func expectListed(t *testing.T, n *harness.Node, texts ...string) (page string) {
	t.Helper()
	<-time.After(2 * time.Second) // in simulated time; a node reads its counts every second
	expectOutput(t, n, "policies list", 0, texts...)
	status, page := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/policies", "", "")
	for _, text := range texts {
		if status != http.StatusOK || !strings.Contains(page, text) {
			t.Errorf("the page lacks %q: %s", text, page)
		}
	}
	return page
}

func TestUnusedPolicyHasAReason(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1")
		n.ExpectReady(t)
		n.Do(t, "RL.POLICY.SET general LIMIT 5 WINDOW 1h")
		expectListed(t, n, "No check has reached it. RL.ALLOW uses no policies.")
		n.Do(t, "RL.POLICY.SET teams PER team,user LIMIT 5 WINDOW 1m SCOPE teams")
		n.Do(t, "RL.POLICY.SET gold TIER gold LIMIT 5 WINDOW 1h BUCKET general")
		n.Do(t, "RL.POLICY.SET search ENDPOINT /serach PER api_key LIMIT 5 WINDOW 1m")
		n.Do(t, "RL.CHECK ada TIER pro URI /search")
		expectListed(t, n, "No check with the attribute team has reached it.", "No check with TIER gold has reached it.",
			"No check with ENDPOINT /serach and a record")
		expectOutput(t, n, "policies list", 0, "0 0 NEVER 5 per 1h, token-bucket, per client, bucket general")
	})
}

func TestPolicyInUseIsNeverListedAsNeverApplied(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		expectNoNever := func(n *harness.Node) {
			t.Helper()
			if page := expectListed(t, n, "not since the restart"); strings.Contains(page, "never applied") {
				t.Errorf("the page has never applied: %s", page)
			}
		}
		const quota = "RL.POLICY.SET monthly ALGO fixed-window WINDOW 1mo LIMIT "
		n := harness.NewNode(t, "n1").Start(t, "--bootstrap-expect", "1")
		n.ExpectReady(t)
		n.Do(t, quota+"100")
		n.Do(t, "RL.CHECK ada")
		backup := filepath.Join(t.TempDir(), "backup")
		expectOutput(t, n, "backup "+backup, 0)
		n.Do(t, "RL.POLICY.SET idle LIMIT 5 WINDOW 1s TIER pro")
		n.Do(t, "RL.POLICY.SET block LIMIT 0 CLIENT eve")
		n.Stop(t)
		n.Start(t).ExpectReady(t)
		expectNoNever(n)
		n.Do(t, quota+"200") // only its bucket now shows that it is older than the restart
		expectNoNever(n)
		n.Do(t, "RL.POLICY.SET new LIMIT 5 WINDOW 1s TIER gold")
		expectOutput(t, n, "policies list", 0, "0 0 NEVER")

		restored := harness.NewNode(t, "n2").Start(t, "--bootstrap-expect", "1")
		restored.ExpectReady(t)
		expectOutput(t, restored, "restore "+backup, 0, "")
		expectNoNever(restored)
	})
}
