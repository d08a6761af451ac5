package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// network is a bridge without a route to this machine. Its name service is the file /etc/hosts of
// each container.
type network struct {
	hub        *harness.Namespace
	containers []*container
	addresses  int // how many were handed out
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	w := &network{hub: harness.NewNamespace(t)}
	w.hub.Run(t, "link add hub type bridge\naddr add 192.0.2.254/24 dev hub\nlink set hub up\n", "ip", "-batch", "-")
	return w
}

// container runs the programs of an image.
type container struct {
	*servertest.Process // nil before the first start

	network   *network
	image     *image
	root      string
	names     []string // in the name service
	env, args []string // in addition to those of the image
	namespace *harness.Namespace
	ip        string
	log       *harness.ServerLog
}

func (w *network) newContainer(t *testing.T, img *image, names ...string) *container {
	t.Helper()
	c := &container{network: w, image: img, root: t.TempDir(), names: names, log: harness.NewServerLog()}
	output(t, exec.Command("cp", "-al", img.root+"/.", c.root))
	w.containers = append(w.containers, c)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of %s:\n%s", names, c.log)
		}
	})
	return c
}

// attach gives a container a new address.
func (w *network) attach(t *testing.T, c *container) {
	t.Helper()
	w.addresses++
	c.namespace, c.ip = harness.NewNamespace(t), fmt.Sprintf("192.0.2.%d", w.addresses)
	w.hub.Run(t, fmt.Sprintf("link add cable%[1]d type veth peer name eth0 netns %s\nlink set cable%[1]d master hub up\n",
		w.addresses, c.namespace.Path()), "ip", "-batch", "-")
	c.namespace.Run(t, "link set lo up\nlink set eth0 up\naddr add "+c.ip+"/24 dev eth0\n", "ip", "-batch", "-")
	w.publish(t)
}

// publish writes the names of all attached containers into each one's /etc/hosts.
func (w *network) publish(t *testing.T) {
	t.Helper()
	var hosts strings.Builder
	for _, c := range w.containers {
		if c.ip != "" {
			fmt.Fprintln(&hosts, c.ip, strings.Join(c.names, " "))
		}
	}
	for _, c := range w.containers {
		c.write(t, "/etc/hosts", hosts.String(), 0o644)
	}
}

// write replaces a file in the container. Its owner is root, and its group is that of the image.
func (c *container) write(t *testing.T, name, text string, mode os.FileMode) {
	t.Helper()
	name = filepath.Join(c.root, name)
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name+".new", []byte(text), mode))
	var uid, gid int
	_, err := fmt.Sscanf(c.image.user, "%d:%d", &uid, &gid)
	must(t, err)
	must(t, os.Chown(name+".new", 0, gid))
	must(t, os.Rename(name+".new", name))
}

// command returns a command that runs in the container, as docker exec does.
func (c *container) command(words []string) *exec.Cmd {
	uid, gid, _ := strings.Cut(c.image.user, ":")
	cmd := exec.Command("nsenter", slices.Concat([]string{
		"--net=" + c.namespace.Path(), "--root=" + c.root, "--wd=" + c.root, "--setuid=" + uid, "--setgid=" + gid,
	}, words)...)
	cmd.Env = slices.Concat(c.image.env, c.env)
	return cmd
}

func (c *container) start(t *testing.T) {
	t.Helper()
	cmd := c.command(slices.Concat(c.image.entrypoint, c.args))
	cmd.Stdout, cmd.Stderr = c.log, c.log
	c.Process = servertest.Start(t, cmd)
}

// healthy reports whether the image's health check passes.
func (c *container) healthy(t *testing.T) bool {
	t.Helper()
	return servertest.Run(t, c.command(c.image.health)).Exit == 0
}

// stop sends SIGTERM to all containers at once. They must exit cleanly within grace.
func stop(t *testing.T, grace time.Duration, all ...*container) {
	t.Helper()
	for _, c := range all {
		must(t, c.Cmd.Process.Signal(syscall.SIGTERM))
	}
	deadline := time.After(grace)
	for _, c := range all {
		select {
		case <-c.Exited:
			must(t, c.Err)
		case <-deadline:
			t.Fatalf("%s did not stop within %s", c.names, grace)
		}
	}
}

// do sends a Redis command over the network. It returns the reply, or the text of an error.
func (c *container) do(user, password, command string) string {
	client, err := c.network.hub.Dial(c.ip + ":7379")
	if err != nil {
		return err.Error()
	}
	defer client.Close()
	reply, err := client.Try("AUTH " + user + " " + password)
	if reply == "+OK" {
		reply, err = client.Try(command)
	}
	if err != nil {
		return err.Error()
	}
	return reply
}
