package clients

import (
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const sitePassword = "a-password-for-the-site"

// site has three nodes, a gateway and a load balancer.
type site struct {
	nodes     []*siteNode
	gateway   *siteNode
	balancers map[bool]string // in front of the nodes' plain ports, and of their TLS ports
	ca        string          // the file
}

// siteNode is a node or gateway that keeps its addresses when it starts again.
type siteNode struct {
	plain, secure, dir string
	flags              []string
	process            *servertest.Process
}

// startSite gives each client a user, who may only ask for decisions.
func startSite(t *testing.T, all []failoverClient) *site {
	t.Helper()
	users := "user admin on >" + sitePassword + " ~* +@all\n"
	for _, c := range all {
		users += "user " + c.user() + " on >" + sitePassword + " ~* +@decide\n"
	}
	files := servertest.NewAuthority(t, "ca").Files(t)
	shared := append(files.Flags(false),
		"--acl-file", servertest.WriteFile(t, "users.acl", users),
		"--gateway-secret-file", servertest.WriteFile(t, "gateway-secret", strings.Repeat("g", 32)))
	start := func(flags ...string) *siteNode {
		n := &siteNode{plain: servertest.FreeAddr(t), secure: servertest.FreeAddr(t), dir: t.TempDir()}
		n.flags = slices.Concat(shared, flags, []string{"--addr", n.plain, "--tls-addr", n.secure})
		n.start(t)
		return n
	}

	s := &site{ca: files.CA}
	buses := []string{servertest.FreeAddr(t), servertest.FreeAddr(t), servertest.FreeAddr(t)}
	peers, secret := strings.Join(buses, ","), servertest.WriteFile(t, "secret", strings.Repeat("s", 32))
	for i, bus := range buses {
		s.nodes = append(s.nodes, start("--node-name", fmt.Sprint("node", i+1), "--bus-addr", bus,
			"--cluster-secret-file", secret, "--peers", peers, "--bootstrap-expect", "3"))
	}
	s.awaitWholeCluster(t)
	s.gateway = start("--role", "gateway", "--join", peers)
	servertest.Eventually(t, "a decision of the gateway", func() bool {
		return strings.HasPrefix(s.gateway.ask(t, "RL.ALLOW", "probe", "1000", "1s"), "1\n")
	})
	s.balancers = map[bool]string{false: startBalancer(t, s.nodeAddrs(false)), true: startBalancer(t, s.nodeAddrs(true))}
	return s
}

// addrs returns the addresses that c is given.
func (s *site) addrs(c failoverClient) []string {
	if c.way == byGateway {
		return []string{s.gateway.plain}
	}
	if c.way == byBalancer {
		return []string{s.balancers[c.secure]}
	}
	return s.nodeAddrs(c.secure)
}

func (s *site) nodeAddrs(secure bool) (addrs []string) {
	for _, n := range s.nodes {
		addrs = append(addrs, map[bool]string{false: n.plain, true: n.secure}[secure])
	}
	return addrs
}

// nodeOf waits for a node that user uses. It also returns all who have asked that node within the last second.
func (s *site) nodeOf(t *testing.T, user string) (node *siteNode, users map[string]bool) {
	t.Helper()
	asking := regexp.MustCompile(` idle=0 .* cmd=rl\.allow user=(\S+)`)
	servertest.Eventually(t, "a node that "+user+" uses", func() bool {
		return slices.ContainsFunc(s.nodes, func(n *siteNode) bool {
			node, users = n, map[string]bool{}
			for _, match := range asking.FindAllStringSubmatch(n.ask(t, "CLIENT", "LIST"), -1) {
				users[match[1]] = true
			}
			return users[user]
		})
	})
	return node, users
}

// awaitWholeCluster waits until each node holds its lease, and lists the others as running sentinels.
func (s *site) awaitWholeCluster(t *testing.T) {
	t.Helper()
	var status, others string
	defer func() {
		if t.Failed() {
			t.Logf("the last replies: %q, %q", status, others)
		}
	}()
	for _, n := range s.nodes {
		servertest.Eventually(t, "a whole cluster at "+n.plain, func() bool {
			status, others = n.ask(t, "RL.CLUSTER.STATUS"), n.ask(t, "SENTINEL", "SENTINELS", "rlserver")
			// Redisson forgets a node without slots, and the table's times are those of a node with its share.
			balanced := os.Getenv("TEST_RELEASE_CHECK") == "" || strings.Contains(status, "\nslots_to_move\n0\n")
			return balanced && strings.Contains(status, "held for") && strings.Count(others, "\nsentinel\n") == len(s.nodes)-1
		})
	}
}

func (n *siteNode) start(t *testing.T) {
	t.Helper()
	s := servertest.New(serverDir, n.dir, n.flags...)
	s.Env = append(os.Environ(), "TEST_IMPATIENT=1")
	n.process = servertest.Start(t, s.Cmd)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the log of %s:\n%s", n.plain, s.Log())
		}
	})
}

func (n *siteNode) ask(t *testing.T, command ...string) string {
	t.Helper()
	host, port := split(t, n.plain)
	login := []string{"-h", host, "-p", port, "--user", "admin", "--pass", sitePassword, "--no-auth-warning"}
	return execute(t, "", "redis-cli", append(login, command...)...).stdout
}

// startBalancer returns an address that passes each connection to the next of servers. It checks no health, like a
// service of Kubernetes before a pod's probe has failed.
func startBalancer(t *testing.T, servers []string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
		from.Close()
	}
	running.Go(func() {
		for turn := 0; ; turn++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", servers[turn%len(servers)])
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { relay(server, client) })
			running.Go(func() { relay(client, server) })
		}
	})
	t.Cleanup(func() { // after the programs have ended, and so closed their connections
		listener.Close()
		running.Wait()
	})
	return listener.Addr().String()
}
