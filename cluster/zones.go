package cluster

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// recordZone writes Config.Zone to the Raft log if that has another one.
func (n *Node) recordZone() {
	if n.raft.Epoch() == 0 || n.raft.Leader() == "" || n.raft.View().Zone(n.raft.ID()) == n.cfg.Zone {
		return
	}
	err := n.propose(n.ctx, raftfsm.SetZone{ID: n.raft.ID(), Zone: n.cfg.Zone})
	if err != nil && n.ctx.Err() == nil && n.warnings.allow(err.Error(), n.cfg.Now()) {
		n.cfg.Log.Warn("--failure-zone is not in effect yet; retrying", "err", err)
	}
}

// sameZone reports whether two members may fail together. One without a zone fails alone.
func sameZone(view *raftfsm.View, a, b string) bool {
	return view.Zone(a) != "" && view.Zone(a) == view.Zone(b)
}

// preferOtherZones returns the peers outside the zone of self, or all if there are none.
func preferOtherZones(view *raftfsm.View, self string, peers []string) []string {
	others := slices.DeleteFunc(slices.Clone(peers), func(id string) bool { return sameZone(view, self, id) })
	if len(others) == 0 {
		return peers
	}
	return others
}

// zoneRisks returns what the loss of each zone would take, sorted by name.
func zoneRisks(view *raftfsm.View) (all []activity.Zone) {
	slots, voters := map[string]int{}, map[string]int{}
	for _, id := range view.Voters {
		voters[view.Zone(id)]++
	}
	for _, m := range view.Members() {
		zone := view.Zone(m.ID)
		if zone == "" {
			continue
		}
		both := 0
		for replica, count := range view.Followers(m.ID) {
			if sameZone(view, m.ID, replica) {
				both += count
			}
		}
		slots[zone] += both
	}
	for _, zone := range slices.Sorted(maps.Keys(slots)) {
		all = append(all, activity.Zone{Name: zone, BothCopies: slots[zone], Majority: 2*voters[zone] >= len(view.Voters)})
	}
	return all
}
