package deploy_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	statefulSet = "StatefulSet/rlserver"
	applyJob    = "Job/rlserver-apply"
	fullValues  = " --values testdata/full.yaml "
	ownSecrets  = " --set existingSecret=own,existingTLSSecret=own-tls "
)

func TestChartLints(t *testing.T) {
	needHelm(t)
	for _, flags := range []string{"", fullValues + ownSecrets} {
		output(t, helmCommand(t, "lint --strict "+chart+" --set image.repository=rlserver,image.tag=1 "+flags))
	}
}

func TestChartDefaults(t *testing.T) {
	needHelm(t)
	m := render(t, "--set prune=true")
	// There is no job, so even prune deletes no policy.
	if diff := cmp.Diff([]string{
		"ConfigMap/rlserver-peers", "PodDisruptionBudget/rlserver", "Secret/rlserver", "Secret/rlserver-tls",
		"Service/rlserver", "Service/rlserver-admin", "Service/rlserver-headless", statefulSet,
	}, slices.Sorted(maps.Keys(m))); diff != "" {
		t.Error(diff)
	}
	if m[statefulSet].text("spec.podManagementPolicy") != "Parallel" || m["Service/rlserver-headless"].text("spec.publishNotReadyAddresses") != "true" {
		t.Error("the pods would wait for each other forever")
	}
}

func TestChartValues(t *testing.T) {
	needHelm(t)
	m := render(t, fullValues+ownSecrets+"--set drainTimeoutSeconds=100")
	for path, want := range map[string]string{
		"terminationGracePeriodSeconds":   "120",
		"containers.0.resources.limits":   "map[cpu:2 memory:1456Mi]",
		"containers.0.resources.requests": "map[cpu:250m memory:1456Mi]",
		"containers.0.args":               "[--huge-pages=false --max-log=2000000 --on-error=closed]",
		"volumes.0.secret.secretName":     "own",
		"volumes.1.secret.secretName":     "own-tls",
	} {
		if got := m[statefulSet].text("spec.template.spec." + path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
	for key := range m {
		if strings.HasPrefix(key, "Secret/") && key != "Secret/rlserver-metrics" {
			t.Errorf("%s was generated in spite of the existing secrets", key)
		}
	}
	if got := m.data(t, "ConfigMap", "rlserver-apply")["policies.yaml"]; !strings.Contains(got, "limit: 10000000\n") {
		t.Errorf("the policy file lacks the large limit:\n%s", got)
	}
	containers := render(t, fullValues+ownSecrets+"--set-json policies=[] --set prune=true")[applyJob].at("spec.template.spec.containers")
	if len(containers.list()) != 1 || !strings.Contains(containers.named("envoy").text("args"), "--keep=false") {
		t.Errorf("with domains but no policies, the job has the containers %s", containers)
	}
}

func TestChartZones(t *testing.T) {
	needHelm(t)
	const label = "topology.kubernetes.io/zone"
	pod := render(t, ownSecrets)[statefulSet].at("spec.template.spec")
	if pod.text("topologySpreadConstraints.0.topologyKey") != label || strings.Contains(pod.text("containers"), "FAILURE_ZONE") {
		t.Errorf("by default, the pods should be spread and have no zone: %s", pod)
	}
	env := render(t, ownSecrets+"--set failureZoneLabel="+label)[statefulSet].at("spec.template.spec.containers.0.env")
	if got := env.named("RLSERVER_FAILURE_ZONE").text("valueFrom.fieldRef.fieldPath"); got != "metadata.labels['"+label+"']" {
		t.Errorf("the zone comes from %s", got)
	}
}

func TestReplicasChangeOnlyThePeers(t *testing.T) {
	needHelm(t)
	var first string
	for _, replicas := range []string{"1", "3", "5"} {
		m := render(t, ownSecrets+"--set replicas="+replicas)
		template := m[statefulSet].text("spec.template")
		if first == "" {
			first = template
		}
		if template != first {
			t.Errorf("%s replicas change the pod template, which restarts all pods:\n%s", replicas, cmp.Diff(first, template))
		}
		if got := m.data(t, "ConfigMap", "rlserver-peers")["RLSERVER_BOOTSTRAP_EXPECT"]; got != replicas {
			t.Errorf("%s of %s pods could create a cluster", got, replicas)
		}
	}
}

func TestChartRefuses(t *testing.T) {
	needHelm(t)
	for value, want := range map[string]string{
		"image.repository=":           "set image.repository and image.tag",
		"replicas=2":                  "replicas must be 1 or at least 3, got 2",
		"replicas=0":                  "/replicas",
		"replica=3":                   "'replica' not allowed",
		"autoRemove=soon":             "/autoRemove",
		"policies[0].limit=1":         "/policies/0",
		"resources.limits.memory=1Gi": "it follows from maxMemoryMiB",
		"settings.bootstrap-expect=1": "settings.bootstrap-expect cannot be set",
	} {
		got := servertest.Run(t, helmCommand(t, "template"+release+ownSecrets+"--set "+value))
		if got.Exit == 0 || !strings.Contains(got.Stderr, want) {
			t.Errorf("%s: got exit %d and %q, want %q", value, got.Exit, got.Stderr, want)
		}
	}
}
