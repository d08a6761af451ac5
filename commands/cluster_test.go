package commands_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// pairCluster is a fixed cluster map of two nodes. Node 0 owns slot 0, the last slot has no owner,
// and node 1 owns all other slots.
type pairCluster struct {
	*fakeCluster

	unowned     bool // no slot has an owner
	home        bool // node 0 owns all slots
	unreachable bool // node 1 is unreachable
	down        bool // node 1 has been declared dead, so its epoch is 0
}

func (p *pairCluster) Nodes() []commands.NodeInfo {
	other, epoch := "alive", uint64(5)
	if p.unreachable {
		other = "unreachable"
	}
	if p.down {
		epoch = 0
	}
	return []commands.NodeInfo{
		{Name: "node-0", ID: strings.Repeat("0a", 20), Addr: "192.0.2.1:7379", BusAddr: "192.0.2.1:17379", Role: "leader", State: "alive", Epoch: 3},
		{Name: "node-1", ID: strings.Repeat("1b", 20), Addr: "[2001:db8::1]:7380", BusAddr: "[2001:db8::1]:17380", Role: "voter", State: other, Epoch: epoch},
		{ID: strings.Repeat("2c", 20), Role: "voter", State: "unreachable"}, // a voter that never joined
	}
}

func (p *pairCluster) Slots() []commands.SlotRange {
	if p.unowned {
		return []commands.SlotRange{{First: 0, Last: 16383}}
	}
	if p.home {
		return []commands.SlotRange{{First: 0, Last: 9, Owner: "node-0", Version: 1}, {First: 10, Last: 16383, Owner: "node-0", Version: 2}}
	}
	return []commands.SlotRange{
		{First: 0, Last: 0, Owner: "node-0", Version: 1},
		{First: 1, Last: 100, Owner: "node-1", Version: 2},
		{First: 101, Last: 16382, Owner: "node-1", Version: 3},
		{First: 16383, Last: 16383},
	}
}

// namedServer is a fakeServer with a configurable node name.
type namedServer struct {
	*fakeServer

	name string
}

func (s namedServer) Describe() commands.ServerInfo {
	info := s.fakeServer.Describe()
	info.Node = s.name
	return info
}

// newPairWithMap returns two nodes that report the map of a pairCluster. If redirect is not nil,
// they reply MOVED for each other's keys.
func newPairWithMap(t *testing.T, redirect func(slot uint16) string, more ...func(int, *memcluster.Config)) (*memcluster.Cluster, *pairCluster) {
	t.Helper()
	p := &pairCluster{fakeCluster: newFakeCluster()}
	return memcluster.NewPair(t, policy.OnErrorLocal, append(more, func(i int, cfg *memcluster.Config) {
		cfg.Commands.Cluster = p
		cfg.Commands.Server = namedServer{&fakeServer{}, fmt.Sprintf("node-%d", i)}
		cfg.Commands.Redirect = redirect
	})...), p
}

const (
	id0 = "0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a"
	id1 = "1b1b1b1b1b1b1b1b1b1b1b1b1b1b1b1b1b1b1b1b"
)

// Both nodes give the same description of the cluster, in the formats of Redis Cluster.
func TestClusterReplyFormats(t *testing.T) {
	pair, _ := newPairWithMap(t, nil)
	slots := `[[0 0 ["192.0.2.1" 7379 "` + id0 + `" []]] [1 16382 ["2001:db8::1" 7380 "` + id1 + `" []]]]`
	shards := `[["slots" [0 0] "nodes" [["id" "` + id0 + `" "port" 7379 "ip" "192.0.2.1" "endpoint" "192.0.2.1" "role" "master" "replication-offset" 0 "health" "online"]]] ` +
		`["slots" [1 16382] "nodes" [["id" "` + id1 + `" "port" 7380 "ip" "2001:db8::1" "endpoint" "2001:db8::1" "role" "master" "replication-offset" 0 "health" "online"]]]]`
	for node := range 2 {
		for line, want := range map[string]string{
			"CLUSTER SLOTS":                        slots,
			"CLUSTER SHARDS":                       shards,
			"CLUSTER KEYSLOT {a}b":                 "15495",
			"CLUSTER KEYSLOT {}x":                  fmt.Sprint(state.Slot([]byte("{}x"))),
			"CLUSTER COUNTKEYSINSLOT 1":            "0",
			"CLUSTER COUNTKEYSINSLOT 16384":        "(error) ERR Invalid slot",
			"CLUSTER COUNTKEYSINSLOT x":            "(error) ERR value is not an integer or out of range",
			"CLUSTER GETKEYSINSLOT 1 10":           "[]",
			"CLUSTER GETKEYSINSLOT 1 -1":           "(error) ERR Invalid slot or number of keys",
			"CLUSTER GETKEYSINSLOT -1 1":           "(error) ERR Invalid slot or number of keys",
			"CLUSTER LINKS":                        "[]",
			"CLUSTER REPLICAS " + id1:              "[]",
			"CLUSTER SLAVES " + id0:                "[]",
			"CLUSTER SLAVES x":                     "(error) ERR Unknown node x",
			"CLUSTER COUNT-FAILURE-REPORTS " + id1: "0",
			"CLUSTER COUNT-FAILURE-REPORTS y":      "(error) ERR Unknown node y",
			"CLUSTER HELP":                         `[CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are: `,
			"READONLY":                             "OK",
			"READWRITE":                            "OK",
			"ASKING":                               "OK",
			"INFO cluster":                         `"# Cluster\r\ncluster_enabled:1\r\n"`,
			"SELECT 1":                             "(error) ERR DB index is out of range",
		} {
			pair.Expect(node, line, want)
		}
	}
	for node, id := range []string{id0, id1} {
		pair.Expect(node, "CLUSTER MYID", `"`+id+`"`)
		pair.Expect(node, "CLUSTER MYSHARDID", `"`+id+`"`)
		flags := [2]string{"master", "master"}
		flags[node] = "myself,master"
		pair.Expect(node, "CLUSTER NODES", `"`+id0+` 192.0.2.1:7379@17379 `+flags[0]+` - 0 0 3 connected 0\n`+
			id1+` 2001:db8::1:7380@17380 `+flags[1]+` - 0 0 5 connected 1-16382\n"`)
		pair.Expect(node, "CLUSTER INFO", fmt.Sprintf(`"cluster_state:fail\r\ncluster_slots_assigned:16383\r\ncluster_slots_ok:16383\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n`+
			`cluster_known_nodes:2\r\ncluster_size:2\r\ncluster_current_epoch:5\r\ncluster_my_epoch:%d\r\n`, 3+2*node))
	}
}

// In RESP3, the CLUSTER replies use the map and verbatim string types.
func TestClusterInRESP3(t *testing.T) {
	pair, _ := newPairWithMap(t, nil)
	pair.Expect(0, "HELLO 3", `%["server" "redis" "version" "7.4.0" "proto" 3 "id" 1 "mode" "cluster" "role" "master" `)
	pair.Expect(0, "CLUSTER SLOTS", `[[0 0 ["192.0.2.1" 7379 "`+id0+`" %[]]] `)
	pair.Expect(0, "CLUSTER SHARDS", `[%["slots" [0 0] "nodes" [%["id" "`+id0+`" "port" 7379 `)
	pair.Expect(0, "CLUSTER NODES", `="txt:`+id0+` 192.0.2.1:7379@17379 myself,master `)
	pair.Expect(0, "CLUSTER INFO", `="txt:cluster_state:fail\r\n`)
}

// The CLUSTER replies show an unreachable node and slots without an owner.
func TestDegradedCluster(t *testing.T) {
	pair, p := newPairWithMap(t, nil)
	p.unreachable = true
	pair.Expect(0, "CLUSTER NODES", `"`+id0+` 192.0.2.1:7379@17379 myself,master - 0 0 3 connected 0\n`+id1+` 2001:db8::1:7380@17380 master,fail? - 0 0 5 disconnected 1-16382\n"`)
	pair.Expect(0, "CLUSTER INFO", `"cluster_state:fail\r\ncluster_slots_assigned:16383\r\ncluster_slots_ok:1\r\ncluster_slots_pfail:16382\r\n`)
	pair.Expect(0, "CLUSTER SHARDS", `[["slots" [0 0] "nodes" [["id" "`+id0+`" "port" 7379 "ip" "192.0.2.1" "endpoint" "192.0.2.1" "role" "master" "replication-offset" 0 "health" "online"]]] `+
		`["slots" [1 16382] "nodes" [["id" "`+id1+`" "port" 7380 "ip" "2001:db8::1" "endpoint" "2001:db8::1" "role" "master" "replication-offset" 0 "health" "fail"]]]]`)
	p.unowned, p.down = true, true
	pair.Expect(0, "CLUSTER NODES", `"`+id0+` 192.0.2.1:7379@17379 myself,master - 0 0 3 connected\n`+id1+` 2001:db8::1:7380@17380 master,fail - 0 0 0 disconnected\n"`)
	pair.Expect(1, "CLUSTER SLOTS", `[[0 16383 ["192.0.2.1" 7379 "`+id0+`" []]]]`)
	pair.Expect(1, "CLUSTER NODES", `"`+id0+` 192.0.2.1:7379@17379 master - 0 0 3 connected\n`)
	pair.Expect(1, "CLUSTER INFO", `"cluster_state:fail\r\ncluster_slots_assigned:0\r\n`)
}

// A library must know another node when the home fails, so the other live nodes are listed as the home's replicas.
func TestClusterWithHome(t *testing.T) {
	pair, p := newPairWithMap(t, nil)
	p.home = true
	home := `["192.0.2.1" 7379 "` + id0 + `" []]`
	replica := id1 + ` 2001:db8::1:7380@17380 myself,slave ` + id0 + ` 0 0 5 connected`
	pair.Expect(1, "CLUSTER SLOTS", `[[0 16383 `+home+` ["2001:db8::1" 7380 "`+id1+`" []]]]`)
	pair.Expect(1, "CLUSTER NODES", `"`+id0+` 192.0.2.1:7379@17379 master - 0 0 3 connected 0-16383\n`+replica+`\n"`)
	pair.Expect(1, "CLUSTER REPLICAS "+id0, `["`+replica+`"]`)
	pair.Expect(1, "CLUSTER MYSHARDID", `"`+id0+`"`)
	pair.Expect(1, "CLUSTER SHARDS", `[["slots" [0 16383] "nodes" [`+
		`["id" "`+id0+`" "port" 7379 "ip" "192.0.2.1" "endpoint" "192.0.2.1" "role" "master" "replication-offset" 0 "health" "online"] `+
		`["id" "`+id1+`" "port" 7380 "ip" "2001:db8::1" "endpoint" "2001:db8::1" "role" "replica" "replication-offset" 0 "health" "online"]]]]`)
	p.unreachable = true
	pair.Expect(0, "CLUSTER SLOTS", `[[0 16383 `+home+`]]`)
}

// CLUSTER GETKEYSINSLOT respects the user's categories and key patterns.
func TestKeysOfSlot(t *testing.T) {
	users := acl.OpenUsers(commands.ACLCommands())
	pair, _ := newPairWithMap(t, nil, func(_ int, cfg *memcluster.Config) { cfg.Commands.Users = func() *acl.Users { return users } })
	connectAs := func(aclText string) {
		var err error
		if users, err = acl.Parse(commands.ACLCommands(), strings.NewReader(aclText)); err != nil {
			t.Fatal(err)
		}
		pair.Nodes[0].Session = pair.Nodes[0].Connect(2)
	}
	mine, yours := "mine:{"+memcluster.KeyOn(0, "k")+"}", "yours:{"+memcluster.KeyOn(0, "k")+"}"
	slot := fmt.Sprint(state.Slot([]byte(mine)))
	pair.Expect(0, "RL.ALLOW "+mine+" 5 1h", "[1 ")
	pair.Expect(0, "RL.ALLOW "+yours+" 5 1h", "[1 ")
	pair.Expect(0, "CLUSTER COUNTKEYSINSLOT "+slot, "2")
	pair.Expect(0, "CLUSTER GETKEYSINSLOT "+slot+" 1", `["`)
	connectAs("user default on nopass +@read ~mine:*")
	pair.Expect(0, "CLUSTER GETKEYSINSLOT "+slot+" 10", `["`+mine+`"]`)
	connectAs("user default on nopass +@decide ~*")
	pair.Expect(0, "CLUSTER GETKEYSINSLOT "+slot+" 10", `(error) NOPERM`)
	pair.Expect(0, "CLUSTER SLOTS", `[[0 0 `)
}

// A client gets MOVED only if all keys of its command are in one slot of another node.
func TestRedirect(t *testing.T) {
	ownerAddr := "[2001:db8::1]:7380"
	pair, _ := newPairWithMap(t, func(uint16) string { return ownerAddr })
	even, odd := memcluster.KeyOn(0, "k"), memcluster.KeyOn(1, "k")
	moved := fmt.Sprintf("(error) MOVED %d 2001:db8::1:7380\n", state.Slot([]byte(odd)))
	pair.Nodes[0].MustSend("RL.POLICY.SET all LIMIT 5 WINDOW 1h")
	for _, line := range []string{
		"RL.ALLOW " + odd + " 5 1h", "CL.THROTTLE " + odd + " 4 5 60", "RL.REFUND " + odd + " 1", "RL.RESET " + odd, "RL.INSPECT " + odd,
		"TTL " + odd, "GET " + odd, "EXISTS " + odd, "DEL " + odd + " {" + odd + "}x",
	} {
		pair.Expect(0, line, moved)
	}
	if pair.Forwarded.Load() > 0 {
		t.Errorf("%d requests were forwarded, want 0", pair.Forwarded.Load())
	}
	pair.Expect(0, "RL.ALLOW "+even+" 5 1h", "[1 ")
	pair.Expect(1, "RL.ALLOW "+odd+" 5 1h", "[1 ")
	// A command whose keys belong to different nodes is executed, and gets no MOVED reply.
	pair.Expect(0, "EXISTS "+even+" "+odd, "2")
	// Clients cannot compute the slot of a policy's bucket, so these commands are forwarded.
	for i := range 8 {
		client := fmt.Sprintf("client-%d", i)
		pair.Expect(i%2, "RL.CHECK "+client, "[1 5 4 ")
		pair.Expect(i/2%2, "RL.INSPECT "+client+" POLICY all", `["policy" "all" `)
		pair.Expect(i/4%2, "RL.REFUND "+client+" 1 POLICY all", "[1 5]")
	}
	// If the key's owner has no known address, the request is forwarded instead of redirected.
	ownerAddr = ""
	pair.Expect(0, "RL.ALLOW "+odd+" 5 1h", "[1 5 3 ")
}

// A MOVED reply to a queued command aborts the transaction.
func TestRedirectInTransaction(t *testing.T) {
	pair, _ := newPairWithMap(t, func(uint16) string { return "192.0.2.9:7380" })
	even, odd := memcluster.KeyOn(0, "k"), memcluster.KeyOn(1, "k")
	moved := fmt.Sprintf("(error) MOVED %d 192.0.2.9:7380\n", state.Slot([]byte(odd)))
	pair.Expect(0, "MULTI\r\nRL.ALLOW "+even+" 5 1h\r\nRL.ALLOW "+odd+" 5 1h\r\nEXEC",
		"OK\nQUEUED\n"+moved+"(error) EXECABORT Transaction discarded because of previous errors.\n")
	pair.Expect(0, "EXISTS "+even, "0")
	pair.Expect(0, "MULTI\r\nRL.ALLOW "+even+" 5 1h\r\nRL.CHECK "+odd+"\r\nEXEC", "OK\nQUEUED\nQUEUED\n[[1 5 4 ")
}
