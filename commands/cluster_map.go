package commands

import (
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
}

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
	return a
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
		w.Array(3)
		w.Int(int64(r.first))
		w.Int(int64(r.last))
		w.Array(4)
		w.BulkString(r.owner.host)
		w.Int(r.owner.port)
		w.BulkString(r.owner.ID)
		w.Map(0)
	}
}

func clusterShards(c *Call, a *clusterMap) {
	w := c.W
	w.Array(len(a.nodes))
	for _, n := range a.nodes {
		w.Map(2)
		c.field("slots").Array(2 * len(n.ranges))
		for _, r := range n.ranges {
			w.Int(int64(r.first))
			w.Int(int64(r.last))
		}
		c.field("nodes").Array(1)
		w.Map(7)
		c.field("id").BulkString(n.ID)
		c.field("port").Int(n.port)
		health := "online"
		if !n.alive {
			health = "fail"
		}
		c.field("ip").BulkString(n.host)
		c.field("endpoint").BulkString(n.host)
		c.field("role").BulkString("master")
		c.field("replication-offset").Int(0)
		c.field("health").BulkString(health)
	}
}

// clusterNodes implements CLUSTER NODES. As in Redis, every line ends with a bare \n; redis-cli
// would drop an unterminated line.
func clusterNodes(c *Call, a *clusterMap) {
	var b strings.Builder
	for _, n := range a.nodes {
		flags, link := "master", "connected"
		if n == a.self {
			flags = "myself,master"
		}
		switch {
		case n.alive:
		case n.Epoch == 0: // a majority has declared the node dead, and other nodes own its slots
			flags, link = flags+",fail", "disconnected"
		default:
			flags, link = flags+",fail?", "disconnected"
		}
		fmt.Fprintf(&b, "%s %s:%d@%d %s - 0 0 %d %s", n.ID, n.host, n.port, port(n.BusAddr), flags, n.Epoch, link)
		for _, r := range n.ranges {
			if r.first == r.last {
				fmt.Fprintf(&b, " %d", r.first)
			} else {
				fmt.Fprintf(&b, " %d-%d", r.first, r.last)
			}
		}
		b.WriteString("\n")
	}
	c.W.Verbatim(b.String())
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
