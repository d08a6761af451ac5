package clients

import (
	"bytes"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const (
	snippetTimeout = 2 * time.Second // command timeout that every client program sets
	slack          = 5 * time.Second // extra time for a client program to exit on a busy machine
)

// call identifies the command whose reply the proxy delays or drops.
type call struct {
	name  string
	word  string // an argument that first appears in this call
	times int    // how often the call contains the word
}

func TestSnippetsChargeOnce(t *testing.T) {
	servertest.BeforeRelease(t)
	calls := []call{{"allow", "user:7", 1}, {"pipeline", "user:9", 3}, {"transaction", "EXEC", 1}, {"check", "RL.CHECK", 1}}
	loseReplies(t, slices.DeleteFunc(clients(), func(c client) bool { return c.noFaults }), calls, startServer(t))
}

func TestClusterSnippetsChargeOnce(t *testing.T) {
	servertest.BeforeRelease(t)
	ports := startCluster(t, "--raft-multiplier", "4")
	waitForSlotMap(t, ports)
	var nodes []string
	for _, port := range ports {
		nodes = append(nodes, "127.0.0.1:"+port)
	}
	var all []client
	for _, c := range clusteredClients() {
		// Skip Debian's redis-py: no option stops its RedisCluster from resending a command whose
		// reply was lost. See docs/guides/other-languages.md.
		if c.name != "redis-py" {
			all = append(all, c.client)
		}
	}
	loseReplies(t, all, []call{{"allow", "user:0", 1}, {"pipeline", "pipeline:0", 1}, {"check", "client:0", 1}}, nodes...)

	// node-redis 4 and 5 need the wrapper in node-redis-reconnect.mjs to survive a node failure.
	// Check through failover.mjs that the wrapper does not resend a command either.
	reconnecting := []client{
		nodeClient("node-redis 4 reconnecting", "failover.mjs", "redis-4", 2),
		nodeClient("node-redis 5 reconnecting", "failover.mjs", "redis-5", 2),
	}
	loseReplies(t, reconnecting, []call{{"allow", "failover:0", 1}}, nodes...)
}

// loseReplies checks that no client program resends any of calls when its reply is delayed or
// dropped. The runs mostly wait for a timeout, so more of them overlap than t.Parallel would allow.
func loseReplies(t *testing.T, all []client, calls []call, servers ...string) {
	t.Helper()
	var running sync.WaitGroup
	defer running.Wait()
	permits := make(chan struct{}, 8)
	for _, c := range all {
		running.Go(func() {
			permits <- struct{}{}
			defer func() { <-permits }()
			t.Run(fmt.Sprintf("%s/RESP%d", c.name, c.protocol), func(t *testing.T) {
				c.requireVersion(t)
				c.compile(t)
				for _, call := range calls {
					for _, fault := range []servertest.Fault{servertest.Delay, servertest.Drop} {
						t.Run(call.name+"/"+string(fault), func(t *testing.T) { c.loseReply(t, call, fault, servers) })
					}
				}
			})
		})
	}
}

// loseReply runs the client program through a proxy that delays or drops the reply to call. The
// program must not resend the call, and must exit with an error in time.
func (c client) loseReply(t *testing.T, call call, fault servertest.Fault, servers []string) {
	t.Helper()
	proxy, err := servertest.NewProxy(fault, call.word, servers...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(proxy.Close)
	host, port := split(t, proxy.Addrs[0])
	cmd := exec.Command(c.run[0], slices.Concat(c.run[1:], []string{host, port}, c.args)...)
	var stderr bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	p := servertest.Start(t, cmd)
	select {
	case <-proxy.Hit:
	case <-p.Exited:
	case <-time.After(testTimeout):
		t.Fatalf("%s was not sent within %s", call.word, testTimeout)
	}
	failureTime := snippetTimeout + slack
	// Give phpredis one timeout per command, because it waits for each reply of a pipeline even
	// after a timeout.
	if c.name == "phpredis" {
		failureTime = time.Duration(call.times)*snippetTimeout + slack
	}
	select {
	case <-p.Exited:
		// Node.js exits silently with code 13 if an awaited promise can never settle.
		if code := cmd.ProcessState.ExitCode(); proxy.Sent() == 0 || code == 0 || code == 13 {
			t.Errorf("the call reported no error: sent %d times, exit code %d\n%s", proxy.Sent(), code, &stderr)
		}
	case <-time.After(failureTime):
		t.Errorf("the call has not returned after %s", failureTime)
	}
	if sent := proxy.Sent(); sent > call.times {
		t.Errorf("%s was sent %d times, want at most %d", call.word, sent, call.times)
	}
}
