package admin

import (
	"slices"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
)

// judgeSlow names the members that answer other nodes late, or that were drained for it.
func (f *findings) judgeSlow(status *adminapi.Status, all []activity.Health) {
	for _, n := range status.Nodes {
		if isDrainedSlow(n.Name, all) {
			f.add(adminapi.TopicMembers, n.Name, "is drained, because it answered the other members late or not at all",
				"Repair its machine, network or firewall, or stop it. It gets slots again when it has been well for some minutes, "+
					"or after a restart or rlserver cluster undrain "+n.Name+".")
			continue
		}
		waiting, general := waitingFor(n.Name, all)
		if !general {
			// To a slow member, all others seem slow.
			waiting = slices.DeleteFunc(waiting, func(name string) bool {
				_, slow := waitingFor(name, all)
				return slow || isDrainedSlow(name, all)
			})
		}
		if len(waiting) == 0 || !n.Alive && status.Leader == "" { // only a leader can declare a dead member down
			continue
		}
		problem := "answers " + display.List(waiting, maxNamesShown) + " late or not at all"
		if n.Slots > 0 {
			problem += ", so the clients of its slots get the fallback there"
		}
		f.add(adminapi.TopicFallbacks, n.Name, problem, cureForSlow(&n, general, all))
	}
}

func isDrainedSlow(name string, all []activity.Health) bool {
	return slices.ContainsFunc(all, func(h activity.Health) bool { return display.Readable(h.Slowness.Drained) == name })
}

// waitingFor returns the nodes that a member answers late, and whether they include most of the other members.
func waitingFor(name string, all []activity.Health) (nodes []string, general bool) {
	isIt := func(other string) bool { return display.Readable(other) == name }
	peers, waitingPeers := 0, 0
	for i := range all {
		waits := slices.ContainsFunc(all[i].Slowness.Late, isIt)
		if waits {
			nodes = append(nodes, display.Readable(all[i].Node))
		}
		if !all[i].Gateway && !isIt(all[i].Node) {
			peers++
			if waits {
				waitingPeers++
			}
		}
	}
	if len(nodes) == 0 && suspicionOf(name, all) != nil { // the member itself was asked, and got no report in time
		return []string{"the other members"}, true
	}
	return nodes, activity.MostPeers(waitingPeers, peers)
}

// suspicionOf returns the view of a node that takes this member for the slow one, or nil.
func suspicionOf(name string, all []activity.Health) *activity.Slowness {
	for i := range all {
		if display.Readable(all[i].Slowness.Suspect) == name {
			return &all[i].Slowness
		}
	}
	return nil
}

func cureForSlow(n *adminapi.Node, general bool, all []activity.Health) string {
	cure := "If rlserver top shows no flood or busy bucket, repair its machine, disk or network, or run rlserver cluster drain " + n.Name + "."
	switch {
	case !general:
		return "Check its load and its disk, and the network and firewalls between these nodes. " +
			"If only that link is bad, stop the node at one of its ends."
	case !n.Alive:
		cure = "Open its bus port to the other members, or stop it."
	}
	s := suspicionOf(n.Name, all)
	switch {
	case s == nil:
		return cure
	case s.Obstacle == "":
		return "If this lasts, the leader drains it. " + cure
	}
	return "The leader does not drain it, because " + display.Readable(s.Obstacle) + ". " + cure
}
