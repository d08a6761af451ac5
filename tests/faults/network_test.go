package faults_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// network is a bridge in its own namespace, linked to the namespaces of the nodes.
type network struct{ hub *harness.Namespace }

func newNetwork(t *testing.T) *network {
	t.Helper()
	w := &network{harness.NewNamespace(t)}
	for _, command := range []string{
		"link set lo up", "link add hub type bridge", "addr add 192.0.2.254/24 dev hub", "link set hub up",
	} {
		w.hub.Run(t, "", append([]string{"ip"}, strings.Fields(command)...)...)
	}
	return w
}

// attach gives the network's node i a namespace and an address.
func (w *network) attach(t *testing.T, i int, n *harness.Node) {
	t.Helper()
	n.Namespace = harness.NewNamespace(t)
	n.Host = fmt.Sprintf("192.0.2.%d", i+1)
	n.ClientNamespace = w.hub
	cable := fmt.Sprintf("cable%d", i+1)
	w.hub.Run(t, "", "ip", "link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", n.Namespace.Path())
	w.hub.Run(t, "", "ip", "link", "set", cable, "master", "hub", "up")
	for _, command := range []string{"link set lo up", "link set eth0 up", "addr add " + n.Host + "/24 dev eth0"} {
		n.Namespace.Run(t, "", append([]string{"ip"}, strings.Fields(command)...)...)
	}
}

// filter replaces a node's nftables input rules. Without rules it accepts all packets.
func filter(t *testing.T, n *harness.Node, rules ...string) {
	t.Helper()
	n.Namespace.Run(t, "flush ruleset\ntable inet fault {\n chain in {\n  type filter hook input priority 0;\n  "+
		strings.Join(rules, "\n  ")+"\n }\n}\n", "nft", "-f", "-")
}

// cut drops all packets from the given nodes to n.
func cut(t *testing.T, n *harness.Node, from ...*harness.Node) {
	t.Helper()
	if network := servertest.Network(t); network != nil {
		for _, other := range from {
			network.Cut(other.IP, n.IP)
		}
		return
	}
	var rules []string
	for _, other := range from {
		rules = append(rules, "ip saddr "+other.Host+" drop")
	}
	filter(t, n, rules...)
}

// isolate cuts a node off in both directions. Only simulated clients still reach it.
func (s *testCluster) isolate(t *testing.T, n *harness.Node) {
	t.Helper()
	if servertest.Network(t) != nil {
		n.Isolate(t, s.Nodes...)
		return
	}
	filter(t, n, `iifname "eth0" drop`)
	for _, other := range s.Others(n) {
		cut(t, other, n)
	}
}

// heal lets all nodes reach each other.
func (s *testCluster) heal(t *testing.T) {
	t.Helper()
	if network := servertest.Network(t); network != nil {
		network.Heal()
		return
	}
	for _, n := range s.Nodes {
		filter(t, n)
	}
}

// delayAll sets the delay of every link between simulated nodes.
func (s *testCluster) delayAll(t *testing.T, delay func() time.Duration) {
	t.Helper()
	for _, from := range s.Nodes {
		for _, to := range s.Others(from) {
			servertest.Network(t).Delay(from.IP, to.IP, delay())
		}
	}
}
