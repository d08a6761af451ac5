package admin

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops/adminapi"
)

// threeNodes returns a cluster whose third node is unreachable and has HTML in its name.
func threeNodes() Cluster {
	return Cluster{
		Mode: "cluster", ID: "c1", Leader: "node-2", Applied: 42,
		Members: []Member{
			{Name: "node-1", Addr: "10.0.0.1:7379", This: true, Votes: true, Alive: true, Slots: 6384, Lease: Lease{Known: true, Held: true, Least: 0.7812}},
			{Name: "node-2", Addr: "10.0.0.2:7379", Leads: true, Votes: true, Alive: true, Drains: true, Slots: 9900, Lease: Lease{Known: true, Held: true, Least: 0.12}},
			{Name: "<script>node</script>", Votes: true},
		},
		Slots:     []SlotRange{{0, 4999, "node-1"}, {5000, 14899, "node-2"}, {14900, 14999, ""}, {15000, 16383, "node-1"}},
		Moves:     []adminapi.Move{{From: "node-2", To: "node-1", Slots: 1200}},
		Lapses:    2,
		Followers: []Follower{{"node-2", 0.0523}},
	}
}

func TestClusterOnThePage(t *testing.T) {
	node := newFakeNode()
	node.set(func(n *fakeNode) { n.snapshot.Cluster = threeNodes() })
	page := strings.ReplaceAll(render(t, New(config(node)), "/live?view=nodes"), "\n", "")
	for _, want := range []string{
		`node-1</bdi> <span class="addr">10.0.0.1:7379</span></th><td>voter</td><td class="good">alive</td>`,
		`"slots">6,384</td><td data-label="lease">held, 0.78 s margin</td><td data-label="version">1.2.3`,
		`<td>leader</td><td class="good">draining <span class="addr">replica, 52ms behind</span></td>`,
		`<td class="bad" data-label="lease">held, 0.12 s margin</td><td colspan="6" class="none">no figures: no report in time`,
		`&lt;script&gt;node&lt;/script&gt;</bdi></th><td>voter</td><td class="bad">unreachable</td>`,
		`<strong>1,200</strong> slots to hand over from <bdi>node-2</bdi> to <bdi>node-1</bdi>`,
		`viewBox="0 0 512 1"`, `aria-label="Hash slots by owner; 100 have no owner"`,
		`<rect class="o0" x="0" width="157" height="1"/><rect class="o1" x="157" width="309" height="1"/>`,
		`<rect class="o8" x="466" width="3" height="1"/><rect class="o0" x="469" width="43" height="1"/>`,
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page does not say %s", want)
		}
	}
}
