package node

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/resp/server"
	"github.com/rlserver/rlserver/state"
)

// nodeStats collects the numbers for the metrics and the status page. It counts the
// events that no other component counts.
type nodeStats struct {
	node *Node

	latency         admin.Latency // how long decisions take
	refused, closed counter[server.Reason]
	replies         counter[replyKind]
	givenUp         givenUpWatch
	lastBackup      atomic.Uint64 // see ops.Core.LastBackup
	acceptErrors    atomic.Uint64
	panics          atomic.Uint64
	authFailures    atomic.Uint64 // failed logins of Redis clients

	redisHandshakes, httpHandshakes atomic.Uint64 // failed TLS handshakes

	serving atomic.Bool  // the node accepts clients and is not stopping
	diskLow atomic.Bool  // the data directory has less free space than --disk-reserve
	sweptAt atomic.Int64 // start of the last sweep, in Unix nanoseconds; 0 until the sweeps begin
	evicted atomic.Int64 // buckets evicted up to the last sweep
}

var _ admin.Node = (*nodeStats)(nil)

func newNodeStats(n *Node) *nodeStats {
	ns := &nodeStats{node: n}
	// The metrics show 0 for these reasons before they first occur.
	ns.refused.n = map[server.Reason]uint64{server.ReasonClients: 0, server.ReasonPerAddr: 0, server.ReasonShutdown: 0}
	ns.closed.n = map[server.Reason]uint64{
		server.ReasonPeer: 0, server.ReasonQuit: 0, server.ReasonProtocol: 0, server.ReasonStranger: 0,
		server.ReasonPanic: 0, server.ReasonIdle: 0, server.ReasonCommand: 0, server.ReasonWrite: 0,
		server.ReasonHandshake: 0, server.ReasonKilled: 0, server.ReasonShutdown: 0,
	}
	return ns
}

// Snapshot implements admin.Node. It returns the node's identity and current statistics.
func (ns *nodeStats) Snapshot() admin.Snapshot {
	info := ns.node.server.Describe()
	buckets := ns.node.buckets.Stats()
	engine := ns.node.engine.Stats()
	s := admin.Snapshot{
		Version: info.Version, Node: info.Node, StartedAt: info.StartedAt,
		Latency:  ns.latency.Histogram(),
		Replaced: engine.UnknownOutcomes, KeysTooLong: engine.KeysTooLong, LogsTooLarge: engine.LogsTooLarge,
		Remembered: engine.CachedDenials,

		Clients: info.Clients, MaxClients: info.MaxClients,
		Accepted: uint64(info.Accepted), Refused: byReason(ns.refused.read()), Closed: byReason(ns.closed.read()),
		AcceptErrors: ns.acceptErrors.Load(), Panics: ns.panics.Load(), AuthFailures: ns.authFailures.Load(),
		HandshakeFailures: []admin.Count{{Name: "http", N: ns.httpHandshakes.Load()}, {Name: "redis", N: ns.redisHandshakes.Load()}},
		CertificatesEnd:   certificateExpiries(ns.node.cfg),
		BytesRead:         uint64(info.BytesRead), BytesWritten: uint64(info.BytesWritten),

		SlotsOwned: state.Slots, Slots: state.Slots,
		Keys: buckets.Keys + buckets.PolicyKeys, Specs: buckets.Specs,
		MemoryBuckets: buckets.MemoryBytes, MemoryLimit: buckets.MaxMemory,
		MemoryHeap: info.MemoryHeap, MemoryRSS: info.MemoryRSS,
		EvictedFull: uint64(buckets.EvictedFull), EvictedNotFull: uint64(buckets.EvictedNotFull), EvictedCopies: uint64(buckets.EvictedCopies),
		NoRoom: uint64(buckets.NoRoom), Swept: uint64(buckets.Swept), Sweeps: uint64(buckets.Sweeps),
		Conversions: uint64(buckets.Conversions), EvictedCustomers: uint64(buckets.EvictedCustomers),

		Policies: admin.PolicyCount(ns.node.engine.PolicyTotals()),
	}
	for _, how := range []policy.OnError{policy.OnErrorClosed, policy.OnErrorError, policy.OnErrorLocal, policy.OnErrorOpen} {
		s.Fallbacks = append(s.Fallbacks, admin.Count{Name: config.FallbackName(how), N: engine.Fallbacks[how]})
	}
	for fate, n := range engine.FallbackUnits {
		s.FallbackUnits = append(s.FallbackUnits, admin.Count{Name: decide.UnitFate(fate).String(), N: n})
	}
	addGiveBacks(&s, &engine)
	if ns.node.member != nil {
		s.Cluster = clusterSnapshot(ns.node.member, ns.node.cfg.Cluster.Mode())
		s.Cluster.Copies = buckets.Copies
		if ns.node.cfg.Cluster.IsMember() {
			s.SlotsOwned = int64(ns.node.member.Owned(ns.node.member.ID()))
		}
	}
	if ns.node.gateway != nil {
		s.Cluster, s.SlotsOwned = gatewaySnapshot(ns.node.gateway), 0
	}
	s.Cluster.Risks = ns.node.cluster.Risks()
	if ns.node.persister != nil {
		s.Disk = diskMetrics(ns.node.persister)
		s.Handovers = ns.node.handovers.metrics()
	}
	for _, c := range ns.node.dispatcher.CommandCounts() {
		s.Commands = append(s.Commands, admin.CommandCount(c))
	}
	for code, n := range ns.node.dispatcher.ErrorCounts() {
		s.Errors = append(s.Errors, admin.Count{Name: code, N: n})
	}
	ns.addProxyStats(&s)
	for a := range s.Decisions {
		s.Decisions[a] = admin.Outcomes{Allowed: engine.Allowed[a], Denied: engine.Denied[a]}
	}
	return s
}

// certificateExpiries returns when each certificate expires, in Unix seconds.
func certificateExpiries(cfg *config.Config) (all []admin.Count) {
	for name, cert := range cfg.Certificates {
		all = append(all, admin.Count{Name: name, N: uint64(cert.Expires().Unix())})
	}
	return all
}

// certificatesOf returns the certificates in use, for the node's health.
func certificatesOf(cfg *config.Config) (all []activity.Certificate) {
	flags := map[string]string{"clients": "--tls-cert", "nodes": "--bus-cert"}
	for name, cert := range cfg.Certificates {
		all = append(all, activity.Certificate{Flag: flags[name], End: cert.Expires().Unix()})
	}
	return all
}

// PolicyCounts implements admin.Node. It returns the decision counters of the policies that have
// seen requests.
func (ns *nodeStats) PolicyCounts() []admin.PolicyCount {
	counts := ns.node.engine.PolicyCounts()
	all := make([]admin.PolicyCount, len(counts))
	for i, c := range counts {
		all[i] = admin.PolicyCount(c)
	}
	return all
}

var errNotServing = errors.New("the node is starting or shutting down")

// Ready implements admin.Node. It returns nil if the node is serving, has loaded its buckets and is fit for
// callers, and otherwise the reason why not.
func (ns *nodeStats) Ready() error {
	if !ns.serving.Load() {
		return errNotServing
	}
	if err := ns.node.loading(); err != nil || ns.node.member == nil {
		return err
	}
	return ns.node.member.Fit()
}

// stuckAfter is how long the sweep (the periodic deletion of full, idle buckets) may stall before
// Live, and so /healthz, fails. The sweeps take each slot's lock in turn, so they also detect a
// lock that is never released.
const stuckAfter = 15 * time.Second

// Live implements admin.Node. It fails if the sweeper, the loop that deletes idle buckets, has not
// run for longer than stuckAfter.
func (ns *nodeStats) Live() error {
	sweptAt := ns.sweptAt.Load()
	if since := time.Duration(ns.node.now() - sweptAt); sweptAt != 0 && since > stuckAfter {
		return fmt.Errorf("the sweeper has not run for %s", since.Round(time.Second))
	}
	return nil
}

// swept records a sweep (one run of deleting full, idle buckets) for /healthz and the LATENCY
// command. The times are Unix nanoseconds. If buckets were evicted since the previous sweep,
// LATENCY reports this sweep as an eviction event. That happens if memory is full or --max-memory
// was lowered.
func (ns *nodeStats) swept(begun, ended int64) {
	ns.sweptAt.Store(begun)
	buckets := ns.node.buckets.Stats()
	evicted := buckets.EvictedFull + buckets.EvictedNotFull + buckets.EvictedCopies
	event := commands.LatencySweep
	if ns.evicted.Swap(evicted) != evicted {
		event = commands.LatencyEviction
	}
	ns.node.dispatcher.Took(event, begun, ended-begun)
}

// addProxyStats adds the counters of --http-addr and --grpc-addr to s.
func (ns *nodeStats) addProxyStats(s *admin.Snapshot) {
	proxies := &ns.node.proxies
	for _, port := range proxies.ports() {
		s.Proxies.AuthFailures = append(s.Proxies.AuthFailures, admin.Count{Name: port.flag(), N: port.authFailures.Load()})
		s.Proxies.Abandoned = append(s.Proxies.Abandoned, admin.Count{Name: port.flag(), N: port.intake.Abandoned()})
		s.HandshakeFailures = append(s.HandshakeFailures, admin.Count{Name: port.flag(), N: port.handshakeFailures.Load()})
	}
	for kind, n := range ns.replies.read() {
		s.Proxies.Replies = append(s.Proxies.Replies, admin.ReplyCount{Route: kind.route, Status: kind.status, N: n})
	}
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

// counter counts events by their kind. The zero value is ready, and safe for concurrent use.
type counter[K comparable] struct {
	mu sync.Mutex
	n  map[K]uint64
}

func (c *counter[K]) add(kind K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.n == nil {
		c.n = map[K]uint64{}
	}
	c.n[kind]++
}

func (c *counter[K]) read() map[K]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.n)
}

// byReason lists counts of connections, sorted by the reason for refusing or closing them.
func byReason(n map[server.Reason]uint64) (counts []admin.Count) {
	for _, why := range slices.Sorted(maps.Keys(n)) {
		counts = append(counts, admin.Count{Name: string(why), N: n[why]})
	}
	return counts
}

// replyKind is a kind of HTTP or gRPC reply.
type replyKind struct {
	route  string
	status int
}

// repliesOn returns the number of a route's replies.
func (ns *nodeStats) repliesOn(route string) (sum uint64) {
	for kind, n := range ns.replies.read() {
		if kind.route == route {
			sum += n
		}
	}
	return sum
}

// clusterSnapshot describes a member's cluster for the admin server.
func clusterSnapshot(n *cluster.Node, mode string) admin.Cluster {
	s := n.Standing()
	c := admin.Cluster{
		Mode: mode, ID: s.Cluster, Leader: s.Leader, Home: s.Home, Applied: s.Applied,
		Rebalance: string(s.Rebalance), ToMove: int64(s.ToMove), Difference: n.Difference(), Verdicts: n.Verdicts(),
	}
	for _, m := range n.Members() {
		member := adminMember(m, n.Owned(m.ID))
		lease := n.LeaseOf(m.ID)
		member.This = m.ID == n.ID()
		member.Lease = admin.Lease{Known: m.Alive, Held: lease.Held, Sole: lease.Sole, Least: lease.Least.Seconds()}
		c.Leads = c.Leads || member.This && m.Leads
		c.Members = append(c.Members, member)
	}
	if n.BusAddr() != "" {
		c.Slots, c.Lapses, c.Drift = adminSlotRanges(n.Slots()), n.Lease().Lapses, n.ClockDrift()
		c.Unfollowed = int64(n.Unfollowed())
		for _, t := range n.Transfers() {
			c.Moves = append(c.Moves, adminapi.Move{From: t.From, To: t.To, Slots: int64(t.Slots)})
		}
	}
	for _, f := range n.Followers() {
		c.Followers = append(c.Followers, admin.Follower{Node: f.Node, Lag: f.Lag.Seconds()})
	}
	c.Sent = n.SentToReplicas()
	losses := n.Losses()
	c.TakenOver, c.Forgotten, c.LostUnits = losses.TakenOver, losses.Forgotten, losses.Units
	return c
}

// gatewaySnapshot describes a gateway's cluster for the admin server.
func gatewaySnapshot(g *cluster.Gateway) admin.Cluster {
	view := g.View()
	c := admin.Cluster{Mode: "gateway", ID: view.Cluster, Home: g.Home(), Applied: view.Index, Verdicts: g.Verdicts()}
	for _, m := range g.Members() {
		if m.Leads {
			c.Leader = m.Name
		}
		c.Members = append(c.Members, adminMember(m, g.Owned(m.ID)))
	}
	c.Slots = adminSlotRanges(g.Slots())
	return c
}

func adminMember(m cluster.Member, slots int) admin.Member {
	return admin.Member{
		Name: cmp.Or(m.Name, m.ID), Addr: m.Addr, Leads: m.Leads, Votes: m.Votes,
		Alive: m.Alive, Late: m.Late, Slow: m.Slow, Drains: m.Draining(), Slots: int64(slots),
	}
}

func adminSlotRanges(all []cluster.SlotRange) (ranges []admin.SlotRange) {
	for _, r := range all {
		ranges = append(ranges, admin.SlotRange{First: r.First, Last: r.Last, Owner: r.Owner.Name})
	}
	return ranges
}

// handoverStats counts, for the metrics, the planned transfers of slots from this node to others.
type handoverStats struct {
	waited        admin.Latency
	slots, failed atomic.Uint64
}

// observe implements cluster.Config.Moved. It records one handover: how many slots went to the new
// owner (0 on failure), and how long their requests had to wait.
func (h *handoverStats) observe(slots int, waited time.Duration) {
	h.waited.Observe(0, waited.Nanoseconds(), 1)
	h.slots.Add(uint64(slots))
	if slots == 0 {
		h.failed.Add(1)
	}
}

func (h *handoverStats) metrics() admin.Handovers {
	return admin.Handovers{Waited: h.waited.Histogram(), Slots: h.slots.Load(), Failed: h.failed.Load()}
}
