package deploy_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// composeServices returns the services of the Compose file, as Compose validates and expands them.
func composeServices(t *testing.T) map[string]object {
	t.Helper()
	servertest.Need(t, compose, "version")
	text := output(t, exec.Command(compose, "--file", repository+"/deploy/compose/compose.yaml", "config", "--format", "json"))
	return decode(t, text)[0].at("services").fields()
}

func TestComposeFile(t *testing.T) {
	root, err := filepath.Abs(repository)
	must(t, err)
	published := map[string]bool{}
	for name, service := range composeServices(t) {
		if got := service.text("build.context"); got != root {
			t.Errorf("%s is built from %q, want %s", name, got, root)
		}
		for _, port := range service.at("ports").list() {
			published[port.text("published")] = true
			if port.text("host_ip") != "127.0.0.1" {
				t.Errorf("%s publishes a port to the network: %s", name, port)
			}
		}
	}
	if len(published) != 12 {
		t.Errorf("got the ports %v, want four for each of three nodes", published)
	}
}

func TestComposeCluster(t *testing.T) {
	img := buildImage(t)
	w := newNetwork(t)
	for name, service := range composeServices(t) {
		c := w.newContainer(t, img, name)
		for variable, value := range service.at("environment").fields() {
			c.env = append(c.env, variable+"="+value.String())
		}
		for _, secret := range service.at("secrets").list() {
			c.write(t, secret.text("target"), "the-secret-called-"+secret.text("source")+"\n", 0o644)
		}
		w.attach(t, c)
		c.start(t)
	}
	allowed := 0
	for _, c := range w.containers {
		servertest.Eventually(t, "the container is healthy", func() bool { return c.healthy(t) })
	}
	do := func(c *container, command string) string {
		return c.do("default", "the-secret-called-password", command)
	}
	for _, c := range w.containers {
		servertest.Eventually(t, "three voters share the slots", func() bool { return settled(do(c, "RL.CLUSTER.STATUS"), 3, 3) })
	}
	for _, c := range w.containers {
		if strings.HasPrefix(do(c, "RL.ALLOW key 2 1d"), "[:1 ") {
			allowed++
		}
	}
	if allowed != 2 {
		t.Errorf("three nodes allowed %d requests, want 2", allowed)
	}
	stop(t, servertest.Timeout, w.containers...)
}
