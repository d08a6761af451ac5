package cluster

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
)

// Risks returns which counts of the whole cluster are missing, and which one zone could take with it.
func (n *forwarder) Risks() activity.Risks {
	view := n.log.View()
	r := activity.Risks{Zones: zoneRisks(view)}
	r.GivenUp, r.GivenUpFrom = view.GivenUp()
	last := n.lastAwaited.Load()
	if last == nil || last.index != view.Index {
		last = &awaitedAt{index: view.Index}
		for _, m := range view.Members() {
			if a := awaitedFrom(view, m); a.All+a.Last > 0 {
				last.all = append(last.all, a)
			}
		}
		n.lastAwaited.Store(last)
	}
	r.Awaited = slices.Clone(last.all)
	return r
}

// awaitedAt is the result of awaitedFrom for all members at an index of the Raft log. Each snapshot of the
// statistics needs it, and after a takeover it takes a scan of thousands of gaps.
type awaitedAt struct {
	index uint64
	all   []activity.Awaited
}

// LacksCopy reports whether a slot is served without its earlier counts; see raftfsm.Gaps.LackCopy.
func (n *forwarder) LacksCopy(slot uint16) bool { return n.log.View().Gaps(slot).LackCopy() }

// Missing returns which slots lack a copy, as far as this node knows.
func (n *forwarder) Missing() (missing activity.Missing) {
	view := n.log.View()
	for _, gaps := range view.AllGaps() {
		if gaps.LackCopy() {
			missing.Slots++
		}
	}
	if missing.Slots == 0 {
		return missing
	}
	for _, m := range view.Members() {
		if awaitedFrom(view, m).All > 0 {
			missing.Nodes = append(missing.Nodes, m.Name)
			missing.Coming = missing.Coming || m.Epoch != 0
		}
	}
	return missing
}

func awaitedFrom(view *raftfsm.View, m raftfsm.Member) activity.Awaited {
	a := activity.Awaited{Node: m.Name}
	for _, gaps := range view.AllGaps() {
		switch {
		case !gaps.Awaits(m.ID):
		case gaps.LackCopy():
			a.All++
		default:
			a.Last++
		}
	}
	return a
}

func slotsWithGaps(view *raftfsm.View) (count int) {
	for range view.AllGaps() {
		count++
	}
	return count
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
			if view.SameZone(m.ID, replica) {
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
