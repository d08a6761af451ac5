package node

import (
	"sync"

	"github.com/rlserver/rlserver/admin"
)

// addProxyStats adds the counters of --http-addr and --grpc-addr to s.
func (ns *nodeStats) addProxyStats(s *admin.Snapshot) {
	proxies := &ns.node.proxies
	for _, port := range proxies.ports() {
		s.Proxies.AuthFailures = append(s.Proxies.AuthFailures, admin.Count{Name: port.flag(), N: port.authFailures.Load()})
		s.Proxies.Abandoned = append(s.Proxies.Abandoned, admin.Count{Name: port.flag(), N: port.intake.Abandoned()})
		s.HandshakeFailures = append(s.HandshakeFailures, admin.Count{Name: port.flag(), N: port.handshakeFailures.Load()})
	}
	s.Proxies.Replies = ns.replies.counts()
	if proxies.envoy != nil {
		for _, c := range proxies.envoy.Answers() {
			s.Proxies.Envoy = append(s.Proxies.Envoy, admin.EnvoyCount(c))
		}
	}
}

// timedOutRequests returns the number of requests whose callers have run into their timeouts.
func (n *Node) timedOutRequests() (sum uint64) {
	for _, port := range n.proxies.ports() {
		sum += port.intake.TimedOut()
	}
	return sum
}

// replyCounts counts HTTP and gRPC replies. The zero value is ready to use.
type replyCounts struct {
	mu sync.Mutex
	n  map[replyKind]uint64
}

type replyKind struct {
	route  string
	status int
}

func (c *replyCounts) add(route string, status int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == nil {
		c.n = map[replyKind]uint64{}
	}
	c.n[replyKind{route, status}]++
}

// total returns the number of a route's replies.
func (c *replyCounts) total(route string) (sum uint64) {
	for _, count := range c.counts() {
		if count.Route == route {
			sum += count.N
		}
	}
	return sum
}

func (c *replyCounts) counts() (all []admin.ReplyCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for kind, n := range c.n {
		all = append(all, admin.ReplyCount{Route: kind.route, Status: kind.status, N: n})
	}
	return all
}
