package cli_test

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func backUp(t *testing.T, n *harness.Node) (file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "limits.backup")
	expectRun(t, n, "backup "+file, 0)
	return file
}

func putBackup(t *testing.T, n *harness.Node, file string) {
	t.Helper()
	body, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.AdminAddr+"/v1/restore", bytes.NewReader(body))
	r.Close = true
	response, err := servertest.HTTPClient(t).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", response.Status, text)
	}
}

func TestRestoreBesideTheSameFile(t *testing.T) {
	for _, way := range []string{"subcommand", "only", "HTTP", "directories"} {
		t.Run(way, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				const pro, pool = "name: pro, tier: pro, penalty: 1h", ", per: [], tier: pool"
				old, fresh := standalone(t), newCluster(t, 3)[0]
				file := planFile(t, "name: free, tier: free, penalty: 1h", pro, "name: all"+pool)
				expectRun(t, old, planFile(t, pro, "name: first"+pool), 0)
				expectRun(t, old, file, 0)
				counts := quotas{proCheck: 1200, "RL.CHECK acme TIER pool": 70}
				counts.charge(t, old)
				expectReply(t, old, "RL.GRANT acme 9 POLICY pro", "")
				expectReply(t, old, "RL.CHECK eve TIER pro COST 4000", "[:1 ")
				expectReply(t, old, "RL.CHECK eve TIER pro COST 4000", "[:0 ")
				saved := backUp(t, old)
				expectRun(t, fresh, file, 0)
				expectRun(t, fresh, "restore --dry-run "+saved, 0, "buckets 4 0")
				for range 2 {
					switch way {
					case "subcommand":
						expectRun(t, fresh, "restore "+saved, 0)
					case "only":
						expectRun(t, fresh, "restore --only grants,buckets "+saved, 0)
					case "HTTP":
						putBackup(t, fresh, saved)
					default:
						expectReply(t, old, "RL.SAVE", "")
						expectRun(t, fresh, "restore --buckets "+old.Dir, 0)
						expectRun(t, fresh, "restore --only grants "+saved, 0)
					}
					counts.check(t, fresh)
					expectReply(t, fresh, proCheck+" COST 0", "[:1 :5009 ")
					expectReply(t, fresh, "RL.CHECK eve TIER pro", "[:0 ")
				}
			})
		})
	}
}

func TestRestoreAddsUpSeparatePlans(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old, fresh := standalone(t), standalone(t)
		end := time.Now().UTC().Add(2 * time.Minute).Truncate(time.Minute)
		day := " LIMIT 5000 WINDOW 1d ALGO fixed-window ANCHOR " + end.Format("2006-01-02T15:04")
		for _, plan := range []string{"free", "pro"} {
			expectReply(t, old, "RL.POLICY.SET "+plan+" TIER "+plan+day+" BUCKET "+plan, ":")
			expectReply(t, fresh, "RL.POLICY.SET "+plan+" TIER "+plan+day, ":")
		}
		quotas{proCheck: 30, "RL.CHECK acme TIER free": 4, "RL.CHECK bob TIER pro": 50, "RL.CHECK bob TIER free": 6}.charge(t, old)
		<-time.After(time.Until(end)) // simulated
		quotas{proCheck: 1200, "RL.CHECK acme TIER free": 100, "RL.CHECK bob TIER pro": 7}.charge(t, old)
		expectReply(t, old, "RL.GRANT acme 9 POLICY pro", "")
		expectReply(t, old, "RL.GRANT acme 1 POLICY free", "")
		saved := backUp(t, old)
		for range 2 {
			expectRun(t, fresh, "restore "+saved, 0)
			quotas{proCheck: 1300, "RL.CHECK bob TIER free": 7}.check(t, fresh)
			expectReply(t, fresh, proCheck+" COST 0", "[:1 :5010 ")
			expectRun(t, fresh, "usage pro --previous", 0, `acme \w+ 5000 34 `, `bob \w+ 5000 56 `)
		}
	})
}

func TestRestoreFailsIfNoPolicyReadsAQuota(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old, fresh := standalone(t), standalone(t)
		expectRun(t, old, planFile(t, "name: pro, tier: pro", "name: gone, endpoint: /x"), 0)
		bill := quotas{proCheck: 1200}
		bill.charge(t, old)
		expectReply(t, old, "RL.CHECK acme ENDPOINT /x", "[:1 ")
		expectReply(t, old, "RL.POLICY.DEL gone", ":1")
		saved := backUp(t, old)
		expectRun(t, fresh, "restore --only buckets "+saved, 2, `there is no policy "pro"`)
		expectRun(t, fresh, "restore --dry-run "+saved, 0)
		expectReply(t, fresh, "RL.POLICY.SET pro TIER pro LIMIT 5 WINDOW 1d", ":")
		expectRun(t, fresh, "restore "+saved, 1, `policy "pro" has WINDOW 1d, not WINDOW 1mo`)
		expectRun(t, fresh, "restore --force "+saved, 0)
		bill.check(t, fresh)
	})
}

func TestRestoredPlanJoinsThoseThatStay(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old, fresh := standalone(t), standalone(t)
		expectRun(t, old, planFile(t, "name: free, tier: free", "name: pro, tier: pro"), 0)
		quotas{proCheck: 1200}.charge(t, old)
		expectRun(t, fresh, planFile(t, "name: pro, tier: pro"), 0)
		expectRun(t, fresh, "restore "+backUp(t, old), 0)
		quotas{proCheck: 1200, "RL.CHECK acme TIER free": 1200}.check(t, fresh)
	})
}

// Copies do not say which of its buckets a policy had, so their counts must not be added up.
func TestCopiesKeepAFormerBucketApart(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old, fresh := standalone(t), standalone(t)
		former, present := chargeTwoBuckets(t, old)
		expectReply(t, old, "RL.SAVE", "")

		expectReply(t, fresh, proInBucket+"pro-2", ":")
		expectRun(t, fresh, "restore --buckets "+old.Dir, 2, `the quota "pro" cannot be restored`, "add --force")
		present.check(t, fresh)
		expectRun(t, fresh, "restore --force --buckets "+old.Dir, 0)
		present.check(t, fresh)
		expectReply(t, fresh, proInBucket+"pro", ":")
		former.check(t, fresh)
	})
}

// The backup has two counts for the one bucket of the cluster.
func TestRestoreNamesTheCountsOfAFormerBucket(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		old, fresh := standalone(t), standalone(t)
		former, present := chargeTwoBuckets(t, old)
		saved := backUp(t, old)
		expectReply(t, fresh, proInBucket+"pro", ":")
		expectRun(t, fresh, "restore --dry-run "+saved, 1, `policy "pro" had left that bucket`)
		expectRun(t, fresh, "restore --force "+saved, 0)
		present.check(t, fresh)
		expectReply(t, fresh, proInBucket+"pro", ":")
		former.check(t, fresh)
	})
}

const proInBucket = "RL.POLICY.SET pro TIER pro LIMIT 5000 WINDOW 1mo ALGO fixed-window BUCKET "

// chargeTwoBuckets lets the policy pro count in the bucket pro, and then in pro-2.
func chargeTwoBuckets(t *testing.T, n *harness.Node) (former, present quotas) {
	t.Helper()
	former, present = quotas{proCheck: 900}, quotas{proCheck: 5}
	expectReply(t, n, proInBucket+"pro", ":")
	former.charge(t, n)
	expectReply(t, n, proInBucket+"pro-2", ":")
	present.charge(t, n)
	return former, present
}
