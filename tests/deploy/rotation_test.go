package deploy_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const callerKey = " --set serviceMonitor.passwordKey=caller-password "

// setKey changes one key of a Secret.
func setKey(secret object, key, text string) {
	secret.at("data").value.(map[string]any)[key] = base64.StdEncoding.EncodeToString([]byte(text))
}

// checkChangedSecret checks that an upgrade keeps the user's edits of the generated secret, and restarts the pods if asked.
func checkChangedSecret(t *testing.T, s *apiServer, upgrade func(flags string) *exec.Cmd) {
	t.Helper()
	secret := s.get(t, core+"secrets/rlserver")
	setKey(secret, "password", "old\nalso-accept new\n")
	setKey(secret, "caller-password", "old")
	_, err := s.request(t, http.MethodPut, core+"secrets/rlserver", secret.value)
	must(t, err)
	output(t, upgrade("--set podAnnotations.secrets=round-1"))
	if got := s.get(t, core+"secrets/rlserver").text("data"); got != secret.text("data") {
		t.Errorf("the upgrade has changed the secret to %s", got)
	}
	if got := s.get(t, apps+"statefulsets/rlserver").text("spec.template.metadata.annotations.secrets"); got != "round-1" {
		t.Errorf("the pods have the annotation %q", got)
	}
	if got := servertest.Run(t, upgrade("--set serviceMonitor.enabled=true")); !strings.Contains(got.Stderr, "set serviceMonitor.passwordKey") {
		t.Errorf("with two lines for Prometheus: %+v", got)
	}
}

// TestPodsChangeTheirSecrets runs the manual's rounds for all secrets at once. The job and Prometheus see each
// round before the pods do.
func TestPodsChangeTheirSecrets(t *testing.T) {
	k := install(t, buildImage(t), fullValues+callerKey+"--set shutdownDelaySeconds=0", 3)
	awaitReady := func() {
		for _, c := range k.pods {
			servertest.Within(t, time.Minute, podName(c)+" is ready", func() bool { return k.probe(t, c, "readinessProbe") })
		}
	}
	awaitReady()
	secret, old := k.manifest["Secret/rlserver"], k.manifest.data(t, "Secret", "rlserver")
	for _, round := range []string{"%[1]s\nalso-accept new-%[1]s", "new-%[1]s\nalso-accept %[1]s", "new-%[1]s"} {
		for key, value := range old {
			setKey(secret, key, fmt.Sprintf(round, value))
		}
		inUse, _, _ := strings.Cut(fmt.Sprintf(round, old["password"]), "\n")
		setKey(secret, "caller-password", inUse)
		for _, c := range k.pods {
			k.runJob(t)
			k.scrape(t, c)
			k.deletePods(t, c)
			k.startPod(t, c)
			awaitReady()
		}
	}
	if got := k.pods[0].do("admin", old["admin-password"], "PING"); strings.Contains(got, "PONG") {
		t.Error("the old password still works")
	}
}
