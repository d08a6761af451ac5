package upgrade_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// testSecrets upgrades a cluster that has labels in the names of its buckets. Their counts go on through every
// node at every step, and no file has a secret.
func testSecrets(t *testing.T, from, to release) {
	t.Helper()
	c := newProcesses(t, from, 3)
	c.start(c.nodes[0])
	c.start(c.nodes[1:]...)
	c.settle()
	first := c.nodes[0]
	harness.SetSecretWays(t, first.Node, c.nodes[1].Node, c.nodes[2].Node)
	first.Do(t, "RL.CLIENT.SET acme APIKEY canary-acme")
	first.Do(t, "RL.CHECK canary-acme TIER header")
	first.Do(t, "RL.CHECK app TIER token ATTR token canary-idle COST 7") // no request names these two again
	idle := harness.SecretWays()[1]
	idle.Secret = "canary-idle"
	idle.Send(t, first.web, first.Server)

	ways := harness.SecretWays()
	used := 0
	useAll := func(n *node) {
		used++
		for _, way := range ways {
			if !way.Send(t, n.web, n.Server) {
				t.Errorf("%s: request %d was denied by %s", way.Name, used, n.Name)
			}
		}
	}
	useAll(first)
	for _, n := range c.nodes {
		c.restart(n, to.program)
		useAll(first)
		useAll(c.nodes[2])
	}
	for _, way := range ways {
		if passed := way.Passes(t, first.web, first.Server); passed != harness.SecretLimit-used {
			t.Errorf("%s: %d passed after %d", way.Name, passed, used)
		}
	}
	c.awaitNoSecrets()
	c.await(step{"RL.USAGE app TIER token ATTR token canary-idle", having("used=7")})
	c.await(step{"RL.USAGE canary-a TIER header", having("used=10")})
}

// awaitNoSecrets waits until no file of any node has a secret.
func (c *cluster) awaitNoSecrets() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.eventually(func() error {
			files := harness.ReadAll(c.t, n.Dir)
			if i := strings.Index(files, "canary"); i >= 0 {
				file := files[strings.LastIndex(files[:i], n.Dir):]
				return fmt.Errorf("%.*q has %q", len(n.Dir)+len("/buckets/buckets-000001.snapshot"), file, files[i-30:i+len("canary-a")])
			}
			return nil
		})
	}
}

// writeSecrets lets a release without labels store secrets in the names of its buckets.
func writeSecrets(w writer) {
	w.t.Helper()
	c := w.newCluster(1)
	c.start(c.nodes...)
	d := &data{cluster: c}
	d.storeSecrets("plain")
	s := d.commonScript()
	c.confirm(s)
	s.nodes = c.describeNodes()
	c.stop(syscall.SIGTERM, c.nodes...)
	s.time = time.Now()
	w.write(c.copyDirectories(), s)
}

// openSecrets checks that the secrets leave the files even before a request names them, and that their counts go on.
func openSecrets(t *testing.T, folder string, s *script) {
	t.Helper()
	if !strings.Contains(harness.ReadAll(t, folder), "canary") {
		t.Fatal("the fixture has no secret")
	}
	c := startSimulated(t, folder, s)
	c.awaitNoSecrets()
	c.finish(s)
	c.restartAll()
	c.check(s.after)
}
