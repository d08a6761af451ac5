package security_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

func oldValue(flag string) string { return "the-old-value-of-" + flag }
func newValue(flag string) string { return "the-new-value-of-" + flag }

// rounds returns the three contents through which the file of a flag goes.
func rounds(flag string) [3]string {
	before, after := oldValue(flag), newValue(flag)
	return [3]string{before + "\nalso-accept " + after + "\n", after + "\nalso-accept " + before + "\n", after + "\n"}
}

// changingCluster is three simulated members and a gateway, each with its own copy of every secret file.
type changingCluster struct {
	nodes     []*harness.Node // the gateway is the last
	files     map[*harness.Node]map[string]string
	adminFile string
}

func startChangingCluster(t *testing.T, flags ...string) *changingCluster {
	t.Helper()
	c := &changingCluster{files: map[*harness.Node]map[string]string{}}
	for i, name := range []string{"n1", "n2", "n3", "gw"} {
		n := harness.NewNode(t, name)
		n.SecretFile, n.Host = "", servertest.Network(t).NewAddr()
		n.Flags = []string{"--http-addr", n.Host + ":8380"}
		c.nodes = append(c.nodes, n)
		c.files[n] = map[string]string{}
		for _, flag := range append([]string{"cluster-secret", "gateway-secret", "admin-password"}, flags...) {
			if name == "gw" && flag == "cluster-secret" {
				n.Flags = append(n.Flags, "--role", "gateway")
				continue
			}
			c.files[n][flag] = servertest.WriteFile(t, flag, oldValue(flag)+"\n")
			n.Flags = append(n.Flags, "--"+flag+"-file", c.files[n][flag])
		}
		if i == 0 {
			n.Flags = append(n.Flags, "--bootstrap-expect", "1")
		} else {
			n.Flags = append(n.Flags, "--join", c.nodes[0].BusAddr)
		}
		n.Start(t).ExpectReady(t)
	}
	c.adminFile = c.files[c.nodes[1]]["admin-password"]
	c.awaitBalance(t)
	return c
}

func (c *changingCluster) status(t *testing.T) (text string, exit int) {
	t.Helper()
	got := harness.Run(t, "status", "--url", "http://"+c.nodes[1].AdminAddr, "--password-file", c.adminFile)
	return strings.Join(strings.Fields(got.Stdout+got.Stderr), " "), got.Exit
}

func (c *changingCluster) awaitBalance(t *testing.T) {
	t.Helper()
	servertest.Within(t, time.Minute, "as many slots each", func() bool {
		<-time.After(time.Second)
		text, exit := c.status(t)
		return exit == 0 && strings.Count(text, " up 546") == 3
	})
}

// expectHealthy checks that rlserver status succeeds, and prints these parts but no secret.
func (c *changingCluster) expectHealthy(t *testing.T, parts ...string) string {
	t.Helper()
	text, exit := c.status(t)
	lacks := func(part string) bool { return !strings.Contains(text, part) }
	if exit != 0 || slices.ContainsFunc(parts, lacks) || !lacks("value-of") {
		t.Errorf("status exits with %d and prints %s\nwant 0 and %q", exit, text, parts)
	}
	return text
}

// reload gives each of the nodes that has the flag a new file, and lets five simulated seconds pass.
func (c *changingCluster) reload(t *testing.T, flag, text string, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		if file := c.files[n][flag]; file != "" {
			servertest.ReplaceFile(t, file, []byte(text))
			n.Signal(t, syscall.SIGHUP)
		}
	}
	<-time.After(5 * time.Second)
}

// startTraffic logs in to each node and charges keys of all owners. Every reply must have the exact count,
// and the whole limit, of which a fallback has only a share.
func startTraffic(t *testing.T, user, password string, nodes ...*harness.Node) (stop func()) {
	t.Helper()
	const keys, limit = 8, 100000
	var running sync.WaitGroup
	done := make(chan struct{})
	for _, n := range nodes {
		client := harness.Dial(t, n.Addr, nil)
		client.Expect(t, "AUTH "+user+" "+password, "+OK")
		running.Go(func() {
			defer client.Close()
			for i := 0; ; i++ {
				_ = client.SetDeadline(time.Now().Add(servertest.Timeout))
				reply, err := client.Try(fmt.Sprintf("RL.ALLOW %s:%s:%d %d 1h ALGO sliding-log", n.Name, password, i%keys, limit))
				if !strings.HasPrefix(reply, fmt.Sprintf("[:1 :%d :%d ", limit, limit-1-i/keys)) {
					t.Errorf("request %d at %s: %s, %v", i, n.Name, reply, err)
					return
				}
				select {
				case <-done:
					return
				case <-time.After(20 * time.Millisecond):
				}
			}
		})
	}
	return sync.OnceFunc(func() {
		close(done)
		running.Wait()
	})
}

func TestChangeBusSecretUnderTraffic(t *testing.T) {
	servertest.Long(t)
	for flag, everywhere := range map[string]string{"cluster-secret": "On n1, n2, n3, ", "gateway-secret": "On gw, n1, n2, n3, "} {
		t.Run(flag, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				c, round := startChangingCluster(t), rounds(flag)
				defer startTraffic(t, "admin", oldValue("admin-password"), c.nodes...)()
				first, rest := c.nodes[0], c.nodes[1:]

				c.reload(t, flag, oldValue(flag)+"also-accept "+newValue(flag), first)
				first.ExpectLog(t, "cannot reload the secrets; keeping the old ones")
				c.reload(t, flag, round[0], first)
				c.expectHealthy(t, "n2, n3, only ", "this round is not complete")
				c.reload(t, flag, round[0], rest...)
				c.expectHealthy(t, everywhere+"the old value", "in the same round")
				c.reload(t, flag, round[1], rest...)
				c.expectHealthy(t, "On n1, the old value", "this round is not complete")
				c.reload(t, flag, round[1], first)
				c.expectHealthy(t, everywhere, "in the same round")
				c.reload(t, flag, round[2], c.nodes...)
				if text := c.expectHealthy(t); strings.Contains(text, "Note:") {
					t.Errorf("a note remains: %s", text)
				}
			})
		})
	}
}

func TestRemovedBusSecretEndsOpenConnections(t *testing.T) {
	servertest.Long(t)
	for flag, behind := range map[string]int{"cluster-secret": 2, "gateway-secret": 3} {
		t.Run(flag, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				c := startChangingCluster(t)
				for _, text := range rounds(flag) {
					c.reload(t, flag, text, c.nodes[:behind]...)
				}
				<-time.After(5 * time.Second) // until a member's lease has ended
				for key := range 20 {
					if reply := c.nodes[behind].Do(t, fmt.Sprintf("RL.ALLOW k%d 100 1h", key)); !strings.HasPrefix(reply, "[:1 :25 ") {
						t.Errorf("got %s, want the fallback's share", reply)
					}
				}
				c.nodes[0].ExpectLog(t, "bus connection refused")
			})
		})
	}
}

func TestChangeBusSecretsByRestarts(t *testing.T) {
	servertest.BeforeRelease(t)
	servertest.Simulate(t, func(t *testing.T) {
		c := startChangingCluster(t)
		gateway := c.nodes[3]
		defer startTraffic(t, "admin", oldValue("admin-password"), gateway)()
		for round := range 3 {
			for _, n := range c.nodes[:3] {
				n.Stop(t)
				for _, flag := range []string{"cluster-secret", "gateway-secret"} {
					servertest.ReplaceFile(t, c.files[n][flag], []byte(rounds(flag)[round]))
				}
				n.Start(t).ExpectReady(t)
				c.awaitBalance(t)
			}
			c.reload(t, "gateway-secret", rounds("gateway-secret")[round], gateway)
		}
	})
}

func TestChangePasswordUnderTraffic(t *testing.T) {
	servertest.Long(t)
	for flag, user := range map[string]string{"password": "default", "admin-password": "admin"} {
		t.Run(flag, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				c, round := startChangingCluster(t, "password"), rounds(flag)
				stopOld := startTraffic(t, user, oldValue(flag), c.nodes...)
				defer stopOld()
				idle := harness.Dial(t, c.nodes[2].Addr, nil)
				idle.Expect(t, "AUTH "+user+" "+oldValue(flag), "+OK")
				proxy := c.nodes[3].NewCaller(t, "http", nil)
				proxy.User, proxy.Password = user, oldValue(flag)

				c.reload(t, flag, round[0], c.nodes[:3]...)
				c.expectHealthy(t, "The user "+user+" has several", "On gw, only one", "this round is not complete")
				c.reload(t, flag, round[0], c.nodes...)
				c.expectHealthy(t, "On gw, n1, n2, n3, several are accepted, and the old one", "No caller", "in the same round")
				defer startTraffic(t, user, newValue(flag), c.nodes...)()
				stopOld()
				c.reload(t, flag, round[1], c.nodes...)
				proxy.Expect(t, http.StatusOK)
				servertest.HTTPGet(t, "http://"+c.nodes[0].AdminAddr+"/metrics", user, oldValue(flag))
				<-time.After(2 * time.Second)
				c.expectHealthy(t, "over RESP (0s ago)", "on --http-addr (", "on --admin-addr (2s ago)", "give these callers")

				c.reload(t, flag, round[2], c.nodes...)
				if text := c.expectHealthy(t); strings.Contains(text, "Note:") {
					t.Errorf("a note remains: %s", text)
				}
				proxy.Expect(t, http.StatusUnauthorized)
				_ = idle.SetDeadline(time.Now().Add(servertest.Timeout))
				if reply, err := idle.Try("PING"); err == nil {
					t.Errorf("a connection with the old password got %s", reply)
				}
				for _, n := range c.nodes {
					harness.Dial(t, n.Addr, nil).Expect(t, "AUTH "+user+" "+oldValue(flag), "-WRONGPASS")
				}
			})
		})
	}
}

func TestSeveralPasswordsInTheACLFileAreANote(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := harness.NewNode(t, "n1")
		n.SecretFile = ""
		n.Start(t, "--acl-file", servertest.WriteFile(t, "acl", "user proxy on >first >second ~* +@all\n")).ExpectReady(t)
		expect := func(want string) {
			t.Helper()
			_, body := servertest.HTTPGet(t, "http://"+n.AdminAddr+"/v1/status", "proxy", "first")
			if !strings.Contains(body, want) || !strings.Contains(body, `"needs_attention":false`) {
				t.Errorf("got %s, want %q and no attention", body, want)
			}
		}
		n.Do(t, "AUTH proxy first")
		expect("No caller has lately")
		n.Do(t, "AUTH proxy second") // on a connection that ends at once
		<-time.After(time.Minute)
		expect("over RESP (1m0s ago)")
		<-time.After(4 * time.Minute)
		expect("No caller has lately")
	})
}
