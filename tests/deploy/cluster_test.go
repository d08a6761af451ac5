package deploy_test

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// field returns the first word of a field in a reply of names and values.
func field(reply, name string) string {
	if match := regexp.MustCompile(`\b` + name + ` :?([^ \]]*)`).FindStringSubmatch(reply); match != nil {
		return match[1]
	}
	return ""
}

// settled reports whether RL.CLUSTER.STATUS shows a leader, this many living members and voters, no
// dead voter, and a node whose slots are in place.
func settled(status string, members, voters int) bool {
	return field(status, "state") == "ok" && field(status, "members_alive") == strconv.Itoa(members) &&
		field(status, "voters") == strconv.Itoa(voters) && field(status, "voters_alive") == strconv.Itoa(voters) &&
		field(status, "slots_to_move") == "0" && field(status, "slots_owned") != "0" &&
		(members == 1 || field(status, "slots_without_replica") == "0")
}

// waitSettled waits until all running pods pass their probes and form one settled cluster. It
// returns the cluster's ID.
func (k *installation) waitSettled(t *testing.T, step string) (id string) {
	t.Helper()
	pods := k.running()
	took := servertest.Within(t, time.Minute, step+": the cluster settles", func() bool {
		id = field(k.admin(t, pods[0], "RL.CLUSTER.STATUS"), "cluster")
		return !slices.ContainsFunc(pods, func(c *container) bool {
			select {
			case <-c.Exited:
				t.Fatalf("%s: %s has exited: %v", step, podName(c), c.Err)
			default:
			}
			status := k.admin(t, c, "RL.CLUSTER.STATUS")
			return !settled(status, len(pods), min(len(pods), 3)) || field(status, "cluster") != id ||
				!k.probe(t, c, "startupProbe") || !k.probe(t, c, "livenessProbe") || !k.probe(t, c, "readinessProbe")
		})
	})
	t.Logf("%s: settled after %s", step, took.Round(100*time.Millisecond))
	return id
}

// voters returns the running pods that have a vote.
func (k *installation) voters(t *testing.T) (all []*container) {
	t.Helper()
	members := strings.Split(k.admin(t, k.running()[0], "RL.NODE.LIST"), "] [")
	for _, c := range k.running() {
		if slices.ContainsFunc(members, func(m string) bool { return field(m, "name") == podName(c) && field(m, "role") != "nonvoter" }) {
			all = append(all, c)
		}
	}
	return all
}

// useUpKeys uses up the limit of some keys. The function that it returns waits until the cluster
// has settled, and checks that it is the same cluster, accepts a change and still denies those keys.
func (k *installation) useUpKeys(t *testing.T) (check func(step string)) {
	t.Helper()
	id := k.waitSettled(t, "install")
	expect := func(step, want string) {
		for key := range 20 {
			if got := k.admin(t, k.running()[0], "RL.ALLOW key"+strconv.Itoa(key)+" 1 1d"); !strings.HasPrefix(got, want) {
				t.Fatalf("%s: key %d: got %s, want %s", step, key, got, want)
			}
		}
	}
	expect("install", "[:1 ")
	return func(step string) {
		t.Helper()
		if got := k.waitSettled(t, step); got != id {
			t.Fatalf("%s: the cluster is %s, but was %s", step, got, id)
		}
		servertest.Eventually(t, step+": a policy can be set", func() bool {
			return strings.HasPrefix(k.admin(t, k.running()[0], "RL.POLICY.SET manual LIMIT 9 WINDOW 1h ENDPOINT /manual"), ":")
		})
		expect(step, "[:0 ")
	}
}

func TestPodsStopAndDie(t *testing.T) {
	k := install(t, buildImage(t), "", 5)
	check := k.useUpKeys(t)

	stopped := k.voters(t)[:2]
	for _, c := range stopped {
		k.deletePods(t, c)
	}
	check("two voters stop")
	for _, c := range stopped {
		k.startPod(t, c)
	}
	check("they return")

	for _, step := range []string{"a voter dies", "a second voter dies"} {
		k.killPod(t, k.voters(t)[0])
		servertest.Within(t, 30*time.Second, "the vote moves", func() bool { return len(k.voters(t)) == 3 })
		check(step)
	}
}

func TestScaleDownAndUp(t *testing.T) {
	k := install(t, buildImage(t), "--set serviceMonitor.enabled=true", 5)
	check := k.useUpKeys(t)
	// Let the two pods that will stop hold votes, which is the hardest case.
	for _, c := range k.pods[:2] {
		k.deletePods(t, c)
	}
	check("the first two pods stop")
	k.scale(t, 5)
	check("they return")
	if !slices.Equal(k.voters(t), k.pods[2:]) {
		t.Fatalf("the last three pods should have kept their votes: %s", k.admin(t, k.pods[0], "RL.NODE.LIST"))
	}

	k.scale(t, 3)
	check("scale to 3")
	servertest.Within(t, 2*time.Minute, "the stopped nodes are removed", func() bool {
		return !slices.ContainsFunc(k.running(), func(c *container) bool { return field(k.admin(t, c, "RL.CLUSTER.STATUS"), "members") != "3" })
	})
	for _, c := range k.running() {
		metrics := k.scrape(t, c)
		for _, want := range []string{"cluster_voters 3", "cluster_voters_alive 3", "cluster_has_leader 1", "slots_unowned 0", "slots_without_replica 0"} {
			if !strings.Contains(metrics, "\nrlserver_"+want+"\n") {
				t.Errorf("%s would raise an alert: its metrics lack %s", podName(c), want)
			}
		}
	}
	k.scale(t, 5)
	check("scale to 5 on the kept volumes")
}

// The first pod, which once created the cluster alone, must not do so again.
func TestGrowAndLoseVolume(t *testing.T) {
	k := install(t, buildImage(t), "", 1)
	check := k.useUpKeys(t)
	k.scale(t, 3)
	check("scale to 3")
	k.killPod(t, k.pods[0])
	k.emptyVolume(t, k.pods[0])
	k.startPod(t, k.pods[0])
	check("the first pod loses its volume")
}

func TestPodsRestartWithNewAddresses(t *testing.T) {
	k := install(t, buildImage(t), "", 3)
	check := k.useUpKeys(t)
	for _, c := range slices.Backward(k.pods) {
		k.deletePods(t, c)
		k.startPod(t, c)
		check("a rolling update restarts " + podName(c))
	}
	k.deletePods(t, k.pods...)
	k.scale(t, 3)
	check("all pods restart")
}

func TestJobAppliesValues(t *testing.T) {
	k := install(t, buildImage(t), fullValues, 3)
	k.useUpKeys(t)("a policy is set by hand")
	expect := func(want ...string) {
		t.Helper()
		got := k.runJob(t)
		if slices.ContainsFunc(want, func(part string) bool { return !strings.Contains(got, part) }) {
			t.Errorf("the job printed:\n%swant %q", got, want)
		}
	}
	const twoAdded = "\n2 added, 0 changed, 0 deleted\n"
	expect("+ blog", "+ shop"+twoAdded, "+ large", `"POST /login"`+twoAdded)
	expect("nothing to change\nnothing to change\n")
	k.flags += "--set prune=true"
	k.scale(t, 3)
	expect("- manual", "0 added, 0 changed, 1 deleted")
}

func TestJobNeedsConfirmationOfHarm(t *testing.T) {
	k := install(t, buildImage(t), fullValues, 3)
	k.waitSettled(t, "install")
	k.runJob(t)
	for _, command := range []string{"RL.POLICY.SET monthly LIMIT 9 WINDOW 1mo ALGO fixed-window", "RL.CHECK acme"} {
		if reply := k.admin(t, k.running()[0], command); strings.HasPrefix(reply, "-") {
			t.Fatalf("%s: %s", command, reply)
		}
	}

	k.flags += "--set prune=true"
	k.scale(t, 3)
	if printed, err := k.tryJob(t); err == nil || !strings.Contains(printed, "--yes") {
		t.Fatalf("the job ended with the error %v, and printed:\n%s", err, printed)
	}
	k.flags += " --set confirmHarmfulChanges=true"
	k.scale(t, 3)
	if printed := k.runJob(t); !strings.Contains(printed, "- monthly") {
		t.Errorf("the confirmed job printed:\n%s", printed)
	}
}

// Helm checks nothing in a rollback, so the guide says how to undo one to a single pod.
func TestRollbackToOnePodIsUndone(t *testing.T) {
	k := install(t, buildImage(t), "", 3)
	check := k.useUpKeys(t)
	k.scale(t, 1)
	servertest.Eventually(t, "the majority is lost", func() bool {
		return strings.Contains(k.admin(t, k.pods[0], "RL.CLUSTER.STATUS"), "no leader")
	})
	k.scale(t, 3)
	check("the other pods return")
}
