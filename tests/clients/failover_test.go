package clients

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// TestClientsSurviveNodeLoss drains, and later kills, the node through which the cluster clients
// connected. Each client must then get decisions for all keys again.
func TestClientsSurviveNodeLoss(t *testing.T) {
	servertest.BeforeRelease(t)
	t.Parallel()
	var installed []client
	for _, c := range clusteredClients() {
		if c.name == "redis-cli" {
			// Skip redis-cli: it reconnects for every call, so it has no connection to recover.
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Logf("%s %s", c.name, c.requireVersion(t))
			installed = append(installed, c.client)
		})
	}
	for _, mode := range []string{"forward", "redirect"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			var flags []string
			if mode == "redirect" {
				flags = []string{"--redirect"}
			}
			ports := startCluster(t, flags...)
			waitForSlotMap(t, ports)
			victim, survivors := ports[1], []string{ports[0], ports[2]}
			moved := runAcrossFault(t, installed, victim, survivors, "its slots moved", func() {
				sendCommand(t, "127.0.0.1:"+survivors[0], "RL.NODE.DRAIN", "node2")
				servertest.Eventually(t, "no slots on the node", func() bool {
					return !strings.Contains(sendCommand(t, "127.0.0.1:"+survivors[0], "CLUSTER", "SLOTS"), victim)
				})
			})
			for _, o := range moved {
				// Every client must follow MOVED redirects, except go-redis and Jedis: with their retries
				// disabled, they return MOVED to the caller.
				if o.name != "go-redis" && o.name != "Jedis" || mode != "redirect" {
					o.followedRedirects(t)
				}
			}
			sendCommand(t, "127.0.0.1:"+survivors[0], "RL.NODE.UNDRAIN", "node2")
			waitForSlotMap(t, ports)
			runAcrossFault(t, installed, victim, survivors, "it was killed", func() { kill(t, victim) })
			servertest.Eventually(t, "decisions through redis-cli -c", func() bool { return redisCLIDecides(t, survivors[0]) })
			waitForSlotMap(t, survivors)
			if slots := sendCommand(t, "127.0.0.1:"+survivors[0], "CLUSTER", "SLOTS"); strings.Contains(slots, victim) {
				t.Errorf("the killed node still owns slots: %s", slots)
			}
			checkWithRedisCLI(t, survivors[0], len(survivors))
		})
	}
}

// runAcrossFault connects each client to the node at port, and checks that the client gets
// decisions before and after injectFault.
func runAcrossFault(t *testing.T, installed []client, port string, others []string, what string, injectFault func()) []*failoverProgram {
	t.Helper()
	var all []*failoverProgram
	for _, c := range installed {
		all = append(all, startFailoverProgram(t, c, port, others))
	}
	for _, o := range all {
		o.expectLine(t, "ready")
	}
	injectFault()
	faultTime := time.Now()
	for _, o := range all {
		if _, err := io.WriteString(o.stdin, what+"\n"); err != nil {
			t.Errorf("%s: %v", o.name, err)
		}
	}
	for _, o := range all {
		o.expectLine(t, "again")
		t.Logf("%s: %s recovered within %s", what, o.name, time.Since(faultTime).Round(time.Millisecond))
	}
	return all
}

// failoverProgram is a client process that keeps running while a node fails.
type failoverProgram struct {
	client

	stdin io.Writer
	lines chan string
	errs  bytes.Buffer
	ended <-chan struct{}
}

// startFailoverProgram starts the failover program of c with the node at port as its only seed. A
// program uses the other ports only if its library needs a new client after a failure.
func startFailoverProgram(t *testing.T, c client, port string, others []string) *failoverProgram {
	t.Helper()
	args := append([]string{"127.0.0.1", port}, c.args...)
	switch script := c.run[len(c.run)-1]; {
	case strings.HasPrefix(script, "python/"):
		args = slices.Concat(c.run[1:len(c.run)-1], []string{"python/failover.py"}, args, others)
	case strings.HasPrefix(script, "node/"):
		args = append(append([]string{"node/failover.mjs"}, args...), others...)
	default:
		args = slices.Concat(c.run[1:], args, []string{"failover"})
	}
	o := &failoverProgram{client: c, lines: make(chan string, 2)} // the program prints two lines: "ready" and "again"
	cmd := exec.Command(c.run[0], args...)
	cmd.Stderr = &o.errs
	out, in := io.Pipe()
	cmd.Stdout = in
	var err error
	if o.stdin, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for s := bufio.NewScanner(out); s.Scan(); {
			o.lines <- s.Text()
		}
	}()
	// Cleanups run in reverse order, so this one closes the output pipe after the cleanup of
	// servertest.Start has stopped the program.
	t.Cleanup(func() {
		in.Close()
		<-read
		if t.Failed() {
			t.Logf("%s: %s", o.name, o.errs.String())
		}
	})
	o.ended = servertest.Start(t, cmd).Exited
	return o
}

// followedRedirects checks that no call of the program failed with MOVED.
func (o *failoverProgram) followedRedirects(t *testing.T) {
	t.Helper()
	select {
	case <-o.ended:
		if errs := o.errs.String(); strings.Contains(strings.ToUpper(errs), "MOVED") {
			t.Errorf("%s did not follow a redirect: %s", o.name, errs)
		}
	case <-time.After(testTimeout):
		t.Errorf("%s has not ended", o.name)
	}
}

func (o *failoverProgram) expectLine(t *testing.T, want string) {
	t.Helper()
	select {
	case line := <-o.lines:
		if line != want {
			t.Errorf("%s printed %q, want %q", o.name, line, want)
		}
	case <-time.After(testTimeout):
		t.Errorf("%s did not print %q", o.name, want)
	}
}

// redisCLIDecides reports whether redis-cli -c gets a decision for each of 30 keys.
func redisCLIDecides(t *testing.T, port string) bool {
	t.Helper()
	var commands strings.Builder
	for i := range 30 {
		fmt.Fprintf(&commands, "RL.ALLOW failover:%d 1000 1s\n", i)
	}
	numbers := 0
	for line := range strings.Lines(execute(t, commands.String(), "redis-cli", "-c", "-p", port).stdout) {
		if _, err := strconv.Atoi(strings.TrimSpace(line)); err == nil {
			numbers++
		}
	}
	return numbers == 30*5
}

// kill sends SIGKILL to the node that listens on port.
func kill(t *testing.T, port string) {
	t.Helper()
	for line := range strings.Lines(mustRun(t, "redis-cli", "-p", port, "INFO", "server")) {
		if id, found := strings.CutPrefix(strings.TrimSpace(line), "process_id:"); found {
			pid, err := strconv.Atoi(id)
			if err == nil {
				err = syscall.Kill(pid, syscall.SIGKILL)
			}
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("INFO server has no process_id")
}
