package upgrade_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// newRequests returns requests with features that 0.1.0 lacks: ID, END and ALGO
// concurrency. A cluster accepts them only if all members support these (feature level 4).
func newRequests() []string {
	return []string{
		"RL.ALLOW tokens 10 366d COST 4 ID a",
		"RL.ALLOW tokens 10 366d COST 2 ID a END",
		"RL.ALLOW streams 2 1m ALGO concurrency ID a",
		"RL.CHECK alice TIER gold ID a",
	}
}

// newPolicies returns RL.POLICY.SET commands for the policy "new". Each uses an option that 0.1.0
// lacks, and so needs feature level 4.
func newPolicies() (all []string) {
	for _, words := range []string{
		"1m ALGO concurrency", "1m COST tokens", "1mo ALGO fixed-window", "1y ALGO fixed-window",
		"1d ALGO fixed-window ZONE Europe/Berlin", "7d ALGO fixed-window ANCHOR 2026-01-05",
	} {
		all = append(all, "RL.POLICY.SET new TIER new LIMIT 5 WINDOW "+words)
	}
	return all
}

// incidentPolicies returns RL.POLICY.SET commands whose options need feature level 5.
func incidentPolicies() []string {
	return []string{
		"RL.POLICY.SET new TIER new LIMIT 0",
		"RL.POLICY.SET new TIER new LIMIT 5 WINDOW 1m EXPIRES 1h",
		"RL.POLICY.SET new TIER new LIMIT 5 WINDOW 1m PENALTY 1h",
	}
}

// someDomain is a configuration for Envoy. Storing it needs feature level 5.
const someDomain = "domain: shop\ndescriptors: [{key: user, rate_limit: {unit: day, requests_per_unit: 5}}]\n"

// testLevel upgrades a cluster with an old and a new gateway from feature level 3 (the features of
// 0.1.0) to 4, and then to 7. New features must be refused while a member is old, and new
// kinds of policy also while an old gateway is connected. After the first use of a new feature, an
// old binary must not start as a member.
func testLevel(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	secret := gatewaySecret(t)
	all := newNodes(t, 4, secret...)
	nodes, n1, n2, n3, late := all[:3], all[0], all[1], all[2], all[3]
	gateway := func(name string) *node { return gatewayOf(t, name, nodes[:1], secret...) }
	oldGateway, newGateway := gateway("old"), gateway("new")
	checkOldMember := func(name string, through ...*node) {
		t.Helper()
		// Wait until a policy change has reached the nodes. They have then also applied the earlier
		// Raft entries that say which features each member supports.
		checkPolicies(t, through, changePolicy(t, n2))
		for _, n := range through {
			checkRefused(t, n, "node "+name, newRequests()...)
		}
		checkPoliciesRefused(t, bin, through[0], "node "+name)
		must(t, matches(through[0].http(t, http.MethodPut, "/v1/envoy", someDomain), "^400 .*node "+name+" is too old for Envoy domains"))
	}

	t.Log("an old leader")
	start(t, bin.released, n1)
	start(t, bin.current, n2, newGateway)
	start(t, bin.released, oldGateway)
	checkOldMember("n1", n2, newGateway)

	t.Log("an old node joins a cluster of new nodes")
	restart(t, bin.current, n1)
	awaitStatus(t, n2, "feature_level", "10")
	start(t, bin.released, n3)
	settle(t, nodes)
	checkOldMember("n3", n1, n2, newGateway)

	t.Log("a rollback after refused policies")
	buckets := newBuckets(t, n1, "plain", 100)
	must(t, matches(n2.http(t, http.MethodGet, "/v1/history", ""), `"changes": ?\[\].*node n3`+tooOld))
	restart(t, bin.current, n3)
	restart(t, bin.released, oldGateway) // it is now connected, even if it followed n3
	for _, n := range nodes {
		awaitStatus(t, n, "feature_level", "10")
		checkPoliciesRefused(t, bin, n, "gateway old")
	}
	chargeAll(t, n3, buckets)
	restart(t, bin.released, n3)
	checkOldMember("n3", n2, newGateway)

	t.Log("the first IDs arrive through a gateway")
	restart(t, bin.current, n3)
	settle(t, nodes)
	restart(t, bin.current, newGateway) // it now knows that all members are new
	chargeAll(t, newGateway, buckets)
	for _, request := range newRequests() {
		must(t, newGateway.do(strings.Fields(request)...).Error())
	}
	awaitStatus(t, n1, "feature_level_used", "4")
	checkCannotStart(t, bin.released, late, "node n4"+tooOld)

	t.Log("the old gateway still works, also after an undo and a restart")
	checkPolicies(t, []*node{oldGateway}, changePolicy(t, n1))
	undo := exec.CommandContext(t.Context(), filepath.Join(bin.current, "rlserver"), "undo", "1", "--url", n1.adminURL(t))
	must(t, undo.Run())
	checkPolicies(t, []*node{oldGateway}, policies(t, n1))
	restart(t, bin.released, oldGateway)
	chargeAll(t, oldGateway, buckets)
	checkBuckets(t, []*node{n3, oldGateway}, buckets)

	t.Log("the old gateway misses a new policy")
	checkMissedPolicy(t, bin, nodes, oldGateway, gateway("starting"), newPolicies(), newGateway)
	chargeAll(t, oldGateway, buckets)

	t.Log("the old gateway works without the Envoy domains, also after a restart")
	eventually(t, func() error { return matches(n2.http(t, http.MethodPut, "/v1/envoy", someDomain), "^200 ") })
	awaitStatus(t, n3, "feature_level_used", "7")
	checkPolicies(t, []*node{oldGateway}, changePolicy(t, n1))
	restart(t, bin.released, oldGateway)
	chargeAll(t, oldGateway, buckets)

	t.Log("a rollback after the first use")
	stop(t, syscall.SIGTERM, n3)
	checkCannotStart(t, bin.released, n3, "this directory needs feature level 7: upgrade this node")
	start(t, bin.current, n3)
	must(t, matches(n3.http(t, http.MethodGet, "/v1/envoy", ""), "^200 OK"+regexp.QuoteMeta(someDomain)+"$"))
	checkBuckets(t, nodes, buckets)
}

// checkMissedPolicy sends changes of the policy "new" while the old gateway is away. That gateway, and one
// of its release that is starting, must be refused until the policy is deleted. The current gateways get it.
func checkMissedPolicy(t *testing.T, bin binaries, members []*node, old, starting *node, changes []string, current ...*node) {
	t.Helper()
	n := members[1]
	must(t, servertest.Signal(old.server.Process, syscall.SIGSTOP))
	restart(t, bin.current, follows(t, old, members)) // disconnects the paused gateway from the member that sends it policies
	for _, change := range changes {
		n.retry(t, strings.Fields(change)...)
	}
	checkPolicies(t, slices.Concat(members, current), policies(t, n))
	must(t, old.server.Process.Signal(syscall.SIGCONT))
	eventually(t, func() error { return matches(old.server.Log(), "upgrade this gateway") })
	eventually(t, func() error {
		return matches(fmt.Sprint(old.do("RL.ALLOW", "k", "1000", "1s").Error()), "gateway "+old.name+" is too old")
	})
	launch(t, bin.released, starting)
	eventually(t, func() error { return matches(starting.server.Log(), "upgrade this gateway") })
	select {
	case <-starting.server.Ready:
		t.Error("an old gateway is ready without the policies")
	default:
	}
	n.retry(t, "RL.POLICY.DEL", "new")
	awaitReady(t, starting)
	checkPolicies(t, []*node{old, starting}, changePolicy(t, n))
}

// testRollbackEnds downgrades a standalone node from the current code to 0.1.0, which must
// keep all buckets. Once a request has used ID, which 0.1.0 lacks, the old binary must refuse
// to start on the node's data directory.
func testRollbackEnds(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 1, "--sync", "always")
	n := nodes[0]
	start(t, bin.released, n)
	setPolicies(t, n, "released")
	newBuckets(t, n, "plain", 10)
	restart(t, bin.current, n)
	buckets := newBuckets(t, n, "plain", 10) // the same policies again are no change
	chargeAll(t, n, buckets)
	must(t, matches(n.http(t, http.MethodPut, "/v1/envoy", "[]"), "^200 ")) // no domains, so no new feature
	restart(t, bin.released, n)
	checkBuckets(t, nodes, buckets)

	restart(t, bin.current, n)
	reserved := newBucket(10, "RL.ALLOW", "reserved", "10", window)
	must(t, n.do(strings.Fields("RL.ALLOW reserved 10 366d ID a")...).Error())
	reserved.allowed.Add(1)
	stop(t, syscall.SIGTERM, n)
	checkCannotStart(t, bin.released, n, "this directory needs feature level 4: upgrade this node")
	start(t, bin.current, n)
	checkBuckets(t, nodes, append(buckets, reserved))
}

// testRollbackKeepsFeatures downgrades a node to a release that has all the features in use. The other members
// have stayed on that release, so the changes did not begin the history.
func testRollbackKeepsFeatures(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 3, bin.flags()...)
	n := nodes[0]
	start(t, bin.current, n)
	start(t, bin.released, nodes[1:]...)
	settle(t, nodes)
	setPolicies(t, n, "current")
	used := useFeatures(t, bin, n, "current")
	chargeAll(t, n, used.buckets)
	want, wantRecords := policies(t, n), records(t, bin, n)
	restart(t, bin.released, n)
	checkPolicies(t, nodes, want)
	checkRecords(t, bin, nodes, wantRecords)
	checkBuckets(t, nodes, used.buckets)
	used.checkAndEnd(t, nodes)
}

// testRollbackKeepsQuotas lets a release with feature level 7 undo mistakes from the files of the current code.
func testRollbackKeepsQuotas(t *testing.T, bin binaries) {
	t.Helper()
	t.Parallel()
	nodes := newNodes(t, 1, "--sync", "always")
	start(t, bin.current, nodes...)
	mistaken := makeMistakes(t, bin, nodes, "current")
	nodes[0].retry(t, "RL.SAVE")
	mistaken.useMore(t, nodes) // for the journal
	stop(t, syscall.SIGKILL, nodes...)
	start(t, bin.released, nodes...)
	mistaken.checkAndUndo(t, bin, nodes)
}

func restart(t *testing.T, bin string, n *node) {
	t.Helper()
	stop(t, syscall.SIGTERM, n)
	start(t, bin, n)
}

// follows returns the member from which a gateway gets policies and slot owners: the last member
// that the gateway's server log names.
func follows(t *testing.T, gateway *node, members []*node) (found *node) {
	t.Helper()
	last := -1
	for _, n := range members {
		if i := strings.LastIndex(gateway.server.Log(), `"member":"`+n.name); i > last {
			found, last = n, i
		}
	}
	if found == nil {
		t.Fatalf("%s has not logged a subscription", gateway.name)
	}
	return found
}

// changePolicy changes the policy "gold" through n, and returns all policies. A test can wait for
// that list on other nodes, to know that they have caught up with the Raft log.
func changePolicy(t *testing.T, n *node) any {
	t.Helper()
	n.retry(t, "RL.POLICY.SET", "gold", "TIER", "gold", "WINDOW", "1s", "LIMIT", n.status(t)["applied"])
	return policies(t, n)
}

func awaitStatus(t *testing.T, n *node, field, want string) {
	t.Helper()
	eventually(t, func() error { return matches(n.status(t)[field], "^"+want+"$") })
}

func matches(text, pattern string) error {
	if !regexp.MustCompile(pattern).MatchString(text) {
		return fmt.Errorf("got %q, want a match of %q", text, pattern)
	}
	return nil
}

const tooOld = " is too old for .*: upgrade it"

// checkRefused checks that n refuses each command with an error that says which process is too old
// for it. old is that process, such as "node n1" or "gateway old".
func checkRefused(t *testing.T, n *node, old string, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if err := matches(fmt.Sprint(n.do(strings.Fields(command)...).Error()), old+tooOld); err != nil {
			t.Fatalf("%s: %s: %v", n.name, command, err)
		}
	}
}

// checkPoliciesRefused checks that n refuses policies with options that 0.1.0 lacks, from
// RL.POLICY.SET, over HTTP and from a file. Each error must name old, the outdated node or gateway.
func checkPoliciesRefused(t *testing.T, bin binaries, n *node, old string) {
	t.Helper()
	checkRefused(t, n, old, newPolicies()...)
	checkRefused(t, n, old, incidentPolicies()...)
	checkRefused(t, n, old, callerPolicies()...)

	const policy = `{"name": "new", "tier": "new", "limit": 5, "window": "1m", "cost": "tokens"}`
	must(t, matches(n.http(t, http.MethodPut, "/v1/policies/new", policy), "^400 .*"+old+tooOld))

	file := filepath.Join(t.TempDir(), "policies.yaml")
	must(t, os.WriteFile(file, []byte("policies: ["+policy+"]\n"), 0o600))
	out, err := exec.CommandContext(t.Context(), filepath.Join(bin.current, "rlserver"), "policies", "apply", "--keep", "--url", n.adminURL(t), file).CombinedOutput()
	must(t, matches(fmt.Sprintf("%v: %s", err, out), "(?s)^exit status .*"+old+tooOld))
}

// http sends a request to the node's admin HTTP server, and returns the status followed by the body.
func (n *node) http(t *testing.T, method, path, body string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, n.adminURL(t)+path, strings.NewReader(body))
	must(t, err)
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	return response.Status + string(text)
}

// checkCannotStart checks that the binary in bin exits with a message that matches pattern.
func checkCannotStart(t *testing.T, bin string, n *node, pattern string) {
	t.Helper()
	launch(t, bin, n)
	select {
	case <-n.exited:
	case <-n.server.Ready:
		t.Fatalf("%s has started", n.name)
	case <-time.After(waitTimeout):
		t.Fatalf("%s still runs after %s", n.name, waitTimeout)
	}
	must(t, matches(n.server.Log(), pattern))
}
