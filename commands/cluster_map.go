package commands

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/report/activity"
)

// clusterMap lists the nodes and their slots for the replies of the CLUSTER command.
type clusterMap struct {
	self  *mapNode // nil if this node is not a member yet
	nodes []*mapNode
	owned []ownedRange // ascending; adjacent ranges of one owner are merged
}

type mapNode struct {
	NodeInfo

	host   string
	port   int64
	alive  bool
	ranges []ownedRange

	master   *mapNode // nil unless the node is listed as a replica
	replicas []*mapNode
}

// shard returns n and its replicas.
func (n *mapNode) shard() []*mapNode { return append([]*mapNode{n}, n.replicas...) }

// ownedRange is an inclusive range of slots and its owner.
type ownedRange struct {
	first, last uint16
	owner       *mapNode
}

// clusterMap returns this node's view of the cluster. It omits nodes without a client address or an
// ID, such as nodes that have not joined yet.
func (d *Dispatcher) clusterMap() *clusterMap {
	a := &clusterMap{}
	byName := make(map[string]*mapNode)
	for _, info := range d.cfg.Cluster.Nodes() {
		if info.Addr == "" || info.ID == "" {
			continue
		}
		n := &mapNode{NodeInfo: info, host: hostOf(info.Addr), port: port(info.Addr)}
		n.alive = info.State == activity.StateAlive || info.State == activity.StateDraining
		a.nodes = append(a.nodes, n)
		byName[n.Name] = n
	}
	a.self = byName[d.cfg.Server.Describe().Node]
	firstAlive := slices.IndexFunc(a.nodes, func(n *mapNode) bool { return n.alive })
	for _, r := range d.cfg.Cluster.Slots() {
		owner := byName[r.Owner]
		if owner == nil && r.Owner != "" && firstAlive >= 0 {
			// The owner of these slots has no client address. Cluster clients refuse a map with unassigned
			// slots, so list the first live node, which forwards requests to the owner.
			owner = a.nodes[firstAlive]
		}
		if owner == nil {
			continue
		}
		if end := len(a.owned) - 1; end >= 0 && a.owned[end].owner == owner && a.owned[end].last+1 == r.First {
			a.owned[end].last = r.Last
			continue
		}
		a.owned = append(a.owned, ownedRange{r.First, r.Last, owner})
	}
	for _, r := range a.owned {
		r.owner.ranges = append(r.owner.ranges, r)
	}
	a.listReplicas()
	return a
}

// listReplicas makes the other live nodes the replicas of a node that owns all slots. Libraries forget a master
// without slots, and would then know no node to ask for a new map when the owner fails.
func (a *clusterMap) listReplicas() {
	if len(a.owned) != 1 {
		return
	}
	home := a.owned[0].owner
	for _, n := range a.nodes {
		if n.alive && n != home {
			n.master = home
			home.replicas = append(home.replicas, n)
		}
	}
}

// withMap returns a handler that passes the cluster map to write. It fails with CLUSTERDOWN if this
// node is not a member yet.
func withMap(write func(*Call, *clusterMap)) func(*Call) error {
	return func(c *Call) error {
		a := c.d.clusterMap()
		if a.self == nil {
			return errorCode("CLUSTERDOWN", "this node has not joined its cluster yet")
		}
		write(c, a)
		return nil
	}
}

// hostOf returns the host of host:port. It removes IPv6 brackets, because Redis prints none.
func hostOf(addr string) string {
	return strings.Trim(addr[:max(strings.LastIndexByte(addr, ':'), 0)], "[]")
}

func clusterMyID(c *Call, a *clusterMap) { c.W.BulkString(a.self.ID) }

func clusterMyShardID(c *Call, a *clusterMap) { c.W.BulkString(cmp.Or(a.self.master, a.self).ID) }

// clusterSlots implements CLUSTER SLOTS. Clients give up on an empty reply. So while no slot has an
// owner, the reply assigns all slots to the first live node, which accepts any command.
func clusterSlots(c *Call, a *clusterMap) {
	owned := a.owned
	if len(owned) == 0 {
		first := a.nodes[max(slices.IndexFunc(a.nodes, func(n *mapNode) bool { return n.alive }), 0)]
		owned = []ownedRange{{0, owner.MaxSlot, first}}
	}
	w := c.W
	w.Array(len(owned))
	for _, r := range owned {
		shard := r.owner.shard()
		w.Array(2 + len(shard))
		w.Int(int64(r.first))
		w.Int(int64(r.last))
		for _, n := range shard {
			w.Array(4)
			w.BulkString(n.host)
			w.Int(n.port)
			w.BulkString(n.ID)
			w.Map(0)
		}
	}
}

func clusterShards(c *Call, a *clusterMap) {
	w := c.W
	masters := slices.DeleteFunc(slices.Clone(a.nodes), func(n *mapNode) bool { return n.master != nil })
	w.Array(len(masters))
	for _, master := range masters {
		w.Map(2)
		c.field("slots").Array(2 * len(master.ranges))
		for _, r := range master.ranges {
			w.Int(int64(r.first))
			w.Int(int64(r.last))
		}
		shard := master.shard()
		c.field("nodes").Array(len(shard))
		for _, n := range shard {
			c.describeShardNode(n)
		}
	}
}

func (c *Call) describeShardNode(n *mapNode) {
	role, health := "master", "online"
	if n.master != nil {
		role = "replica"
	}
	if !n.alive {
		health = "fail"
	}
	c.W.Map(7)
	c.field("id").BulkString(n.ID)
	c.field("port").Int(n.port)
	c.field("ip").BulkString(n.host)
	c.field("endpoint").BulkString(n.host)
	c.field("role").BulkString(role)
	c.field("replication-offset").Int(0)
	c.field("health").BulkString(health)
}

// clusterNodes implements CLUSTER NODES. As in Redis, every line ends with a bare \n; redis-cli
// would drop an unterminated line.
func clusterNodes(c *Call, a *clusterMap) {
	var b strings.Builder
	for _, n := range a.nodes {
		b.WriteString(a.line(n) + "\n")
	}
	c.W.Verbatim(b.String())
}

func clusterReplicas(c *Call, a *clusterMap, of *mapNode) {
	c.W.Array(len(of.replicas))
	for _, n := range of.replicas {
		c.W.BulkString(a.line(n))
	}
}

// line describes a node for CLUSTER NODES and CLUSTER REPLICAS.
func (a *clusterMap) line(n *mapNode) string {
	flags, masterID, link := "master", "-", "connected"
	if n.master != nil {
		flags, masterID = "slave", n.master.ID
	}
	if n == a.self {
		flags = "myself," + flags
	}
	switch {
	case n.alive:
	case n.Epoch == 0: // a majority has declared the node dead, and other nodes own its slots
		flags, link = flags+",fail", "disconnected"
	default:
		flags, link = flags+",fail?", "disconnected"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s:%d@%d %s %s 0 0 %d %s", n.ID, n.host, n.port, port(n.BusAddr), flags, masterID, n.Epoch, link)
	for _, r := range n.ranges {
		if r.first == r.last {
			fmt.Fprintf(&b, " %d", r.first)
		} else {
			fmt.Fprintf(&b, " %d-%d", r.first, r.last)
		}
	}
	return b.String()
}

// clusterInfo implements CLUSTER INFO. The state is "fail" if any slot has no owner. Slots of an
// unreachable node count as "pfail" (possibly failed), because one node alone cannot tell whether
// another has failed. Requests for those slots get the --on-error fallback.
func clusterInfo(c *Call, a *clusterMap) {
	assigned, unreachable, size, epoch := 0, 0, 0, uint64(0)
	for _, r := range a.owned {
		n := int(r.last) - int(r.first) + 1
		assigned += n
		if !r.owner.alive {
			unreachable += n
		}
	}
	for _, n := range a.nodes {
		epoch = max(epoch, n.Epoch)
		if len(n.ranges) > 0 {
			size++
		}
	}
	state := "ok"
	if assigned <= owner.MaxSlot {
		state = "fail"
	}
	c.W.Verbatim(fmt.Sprintf("cluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\ncluster_slots_pfail:%d\r\ncluster_slots_fail:0\r\n"+
		"cluster_known_nodes:%d\r\ncluster_size:%d\r\ncluster_current_epoch:%d\r\ncluster_my_epoch:%d\r\n"+
		"cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\ntotal_cluster_links_buffer_limit_exceeded:0\r\n",
		state, assigned, assigned-unreachable, unreachable, len(a.nodes), size, epoch, a.self.Epoch))
}
