package clients

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

var nodeFaults = []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP, syscall.SIGTERM}

// TestFailoverOfLibraries kills, pauses and stops the node that each library uses. All libraries must get
// decisions while that node is away. The test logs the times for the manual's table. It has the timeouts of the
// manual, and so needs an idle machine.
func TestFailoverOfLibraries(t *testing.T) {
	needIdleMachine(t)
	all := readyClients(t)
	s := startSite(t, all)
	var programs []*askingProgram
	for _, c := range all {
		p := startProgram(t, c, s.addrs(c), s.ca)
		p.awaitDecision(t) // runtimes that start together would miss their timeouts
		programs = append(programs, keepAsking(t, p))
	}
	awaitDecisions(t, programs)

	for _, fault := range nodeFaults {
		// The gateway uses all nodes, so each fault affects its libraries.
		spared := slices.DeleteFunc(slices.Clone(programs), func(p *askingProgram) bool { return p.way == byGateway })
		for len(spared) > 0 {
			victim, users := s.nodeOf(t, spared[0].user())
			spared = slices.DeleteFunc(spared, func(p *askingProgram) bool { return users[p.user()] })
			survive(t, programs, victim, fault)
			s.awaitWholeCluster(t)
		}
	}
	logOutages(t, programs)
}

func logOutages(t *testing.T, programs []*askingProgram) {
	t.Helper()
	for _, p := range programs {
		t.Logf("%-20s %-13s killed %.1f s, paused %.1f s, stopped %.1f s", p.name, p.way,
			p.longest[nodeFaults[0]].Seconds(), p.longest[nodeFaults[1]].Seconds(), p.longest[nodeFaults[2]].Seconds())
	}
}

// TestFailoverOfTheHome is TestFailoverOfLibraries for a node with all slots. Each library has started while no other
// node had any, so it must find one that it may never have heard of.
func TestFailoverOfTheHome(t *testing.T) {
	needIdleMachine(t)
	servertest.BeforeRelease(t)
	t.Setenv("TEST_HOME_AFTER", "1s")
	all := readyClients(t)
	s := startSite(t, all)
	home := s.makeHome(t, s.nodes[1])
	var programs []*askingProgram
	for _, c := range all {
		p := startProgram(t, c, s.addrs(c), s.ca)
		p.awaitDecision(t)
		programs = append(programs, keepAsking(t, p))
	}
	for _, fault := range nodeFaults {
		awaitDecisions(t, programs)
		survive(t, programs, home, fault)
		s.awaitWholeCluster(t)
		home = s.makeHome(t, s.nodes...) // the heir
	}
	logOutages(t, programs)
}

// makeHome asks the first of the nodes until one of them owns all slots, and returns that one.
func (s *site) makeHome(t *testing.T, nodes ...*siteNode) (home *siteNode) {
	t.Helper()
	servertest.Eventually(t, "a home", func() bool {
		for key := range 3 {
			nodes[0].ask(t, "-r", "300", "RL.ALLOW", fmt.Sprint("load", key), "1000000", "1s")
		}
		return slices.ContainsFunc(nodes, func(n *siteNode) bool {
			home = n
			return strings.Contains(n.ask(t, "RL.CLUSTER.STATUS"), "\nslots_owned\n16384")
		})
	})
	return home
}

// TestFailoverSendsOnce delays or loses the reply to one request of each library. A library that sent the request
// again would have it charged twice. A node's failure shows that only if it comes at the right moment.
func TestFailoverSendsOnce(t *testing.T) {
	servertest.BeforeRelease(t)
	needIdleMachine(t)
	all := readyClients(t)
	s := startSite(t, all)
	for _, c := range all {
		c.secure = false // the proxy must read the commands
		for _, fault := range []servertest.Fault{servertest.Delay, servertest.Drop} {
			t.Run(c.name+"/"+string(fault), func(t *testing.T) {
				t.Parallel()
				proxy, err := servertest.NewProxy(fault, "lost", s.addrs(c)...)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(proxy.Close)
				p := startProgram(t, c, proxy.Addrs, "")
				p.awaitDecision(t)
				if line := p.ask("lost"); !strings.HasPrefix(line, "error") {
					t.Errorf("the call returned %q, want an error", line)
				}
				if fault == servertest.Delay {
					proxy.Heal()
				}
				p.awaitDecision(t)
				if sent := proxy.Sent(); sent != 1 {
					t.Errorf("the request was sent %d times, want once", sent)
				}
			})
		}
	}
}

func needIdleMachine(t *testing.T) {
	t.Helper()
	if os.Getenv("RLSERVER_TEST_FAILOVER") == "" {
		t.Skip("make test-failover runs this test")
	}
}

// survive sends a signal to victim, expects decisions in all programs, and then brings victim back.
func survive(t *testing.T, programs []*askingProgram, victim *siteNode, fault syscall.Signal) {
	t.Helper()
	begun := time.Now()
	if err := servertest.Signal(victim.process.Cmd.Process, fault); err != nil {
		t.Fatal(err)
	}
	if fault != syscall.SIGSTOP {
		<-victim.process.Exited
	}
	awaitDecisions(t, programs)
	for _, p := range programs {
		p.longest[fault] = max(p.longest[fault], p.lastTrouble().Sub(begun))
	}
	t.Logf("all libraries get decisions %.1f s after %q for %s", time.Since(begun).Seconds(), fault, victim.plain)
	if fault != syscall.SIGSTOP {
		victim.start(t)
	} else if err := victim.process.Cmd.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
}

// TestIoredisSurvivesLostLogin closes the master's connection while ioredis logs in. If ioredis 5 is waiting for
// CLIENT SETINFO, it takes the closed connection for a ready one, and never connects again.
func TestIoredisSurvivesLostLogin(t *testing.T) {
	for _, c := range failoverClients() {
		if c.snippet != "node/ioredis-sentinel.mjs" {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.requireVersion(t)
			sentinel := servertest.FreeAddr(t)
			master, err := servertest.NewProxy(servertest.Drop, sitePassword, sentinel)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(master.Close)
			users := servertest.WriteFile(t, "users.acl", "user "+c.user()+" on >"+sitePassword+" ~* +@decide\n")
			startServer(t, "--addr", sentinel, "--announce-addr", master.Addrs[0], "--acl-file", users)
			c.secure = false
			startProgram(t, c, []string{sentinel}, "")
			servertest.Eventually(t, "further logins", func() bool { return master.Sent() > 2 })
		})
	}
}
