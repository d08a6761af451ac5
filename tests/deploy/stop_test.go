package deploy_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// dockerGrace is how long docker stop waits by default before it kills.
const dockerGrace = 10 * time.Second

// Each way to run the server must wait for the delay and the drain, and then for the last snapshot
// and the leader's transfer.
func TestStopTimeouts(t *testing.T) {
	needHelm(t)
	duration := func(text string) time.Duration {
		d, err := time.ParseDuration(text)
		must(t, err)
		return d
	}
	// last returns the last value of a setting in text, which holds variables or lines of a file.
	last := func(text, name string) string {
		all := regexp.MustCompile(`(?im)(?:^|RLSERVER_)`+name+`[= ](\S+)`).FindAllStringSubmatch(text, -1)
		return all[len(all)-1][1]
	}
	read := func(name string) string {
		text, err := os.ReadFile(repository + "/" + name)
		must(t, err)
		return string(text)
	}
	var defaults string
	reference := regexp.MustCompile("`--(shutdown-delay|drain-timeout)`:.* Default: `(\\w+)`")
	for _, match := range reference.FindAllStringSubmatch(read("docs/reference/configuration.md"), -1) {
		defaults += match[1] + " " + match[2] + "\n"
	}
	check := func(what, settings string, grace time.Duration) {
		settings = defaults + settings
		delay, drain := duration(last(settings, "shutdown.delay")), duration(last(settings, "drain.timeout"))
		if grace < delay+drain+5*time.Second {
			t.Errorf("%s kills after %s, but the delay takes %s and the drain %s", what, grace, delay, drain)
		}
	}

	image := read("Dockerfile")
	check("docker stop", image, dockerGrace)
	for name, service := range composeServices(t) {
		settings := image
		for variable, value := range service.at("environment").fields() {
			settings += variable + "=" + value.String() + "\n"
		}
		check("Compose, for "+name+",", settings, duration(service.text("stop_grace_period")))
	}
	pod := render(t, ownSecrets)[statefulSet].at("spec.template.spec")
	settings := image
	for _, variable := range pod.at("containers.0.env").list() {
		settings += variable.text("name") + "=" + variable.text("value") + "\n"
	}
	check("Kubernetes", settings, duration(pod.text("terminationGracePeriodSeconds")+"s"))
	seconds := last(read("deploy/systemd/rlserver.service"), "TimeoutStopSec")
	check("systemd", read("deploy/systemd/rlserver.conf"), duration(seconds+"s"))
}

// A caller that never ends its request takes the whole drain.
func TestImageStopsBeforeDockerKills(t *testing.T) {
	img := buildImage(t)
	w := newNetwork(t)
	c := w.newContainer(t, img, "rlserver")
	w.attach(t, c)
	c.env = []string{"RLSERVER_PASSWORD=only-a-password", "RLSERVER_HANDSHAKE_TIMEOUT=1m"}
	c.start(t)
	servertest.Eventually(t, "the container is healthy", func() bool { return c.healthy(t) })
	caller, err := w.hub.Dial(c.ip + ":9379")
	must(t, err)
	defer caller.Close()
	_, err = caller.Write([]byte("POST /v1/allow HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer only-a-password\r\n" +
		"Content-Type: application/json\r\nExpect: 100-continue\r\nContent-Length: 99\r\n\r\n"))
	must(t, err)
	_, err = caller.Read(make([]byte, 100))
	must(t, err)
	stop(t, dockerGrace, c)
	if log := c.log.String(); !strings.Contains(log, "did not finish in time") {
		t.Error("the caller did not delay the stop")
	}
}
