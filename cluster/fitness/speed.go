package fitness

import (
	"slices"
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

const (
	drainAfter = 12 * time.Second // for which a member must be slow with no obstacle to its drain, times the multiplier

	// A drained member gets slots again when it has been well for firstProbation. Each further drain doubles that.
	firstProbation = 3 * time.Minute
	maxDoublings   = 8
)

// judgeSpeed names the members that answer late, and drains and undrains them. Only pings can cause a drain or need
// attention, because a visitor can make requests late.
func (j *Judgment) judgeSpeed(c *Cluster, now time.Time) {
	suspect := c.suspect()
	var plan drainPlan
	if suspect.ID != "" {
		plan = c.planDrain(suspect)
	}
	plan.due = j.slow.observe(suspect, suspect.ID != "" && plan.obstacle == "", now) >= c.scaled(drainAfter)

	drained := c.drained()
	wellFor := j.well.observe(drained, c.Reports[drained.ID] != nil && c.complaints(drained) == 0, now)
	overloaded := false
	for _, m := range c.Members {
		v := c.lateVerdict(m)
		if m.ID == suspect.ID {
			plan.explain(&v, m)
		}
		if m.ID == drained.ID || c.toldOfDrain(m) {
			v = c.drainedVerdict(m, v.Do&^activity.Drain, wellFor)
		}
		switch {
		case v.Cause == "":
		case v.Do == 0 && v.Cause != activity.Drained && m.Alive && c.allShortOfCPU():
			overloaded = true
		default:
			j.add(v)
		}
	}
	if overloaded {
		j.add(activity.Verdict{
			Cause: activity.ShortOfCPU, Note: true,
			Problem: "All members are short of CPU, so some of their answers come late",
			Advice:  "If rlserver top shows no flood, give them more CPU, or add a member on another machine.",
		})
	}
}

// mostPeers reports whether so many of a member's peers find it slow that it is the cause, and not a single link.
func mostPeers(complaining, peers int) bool { return complaining > 1 && 2*complaining > peers }

// suspect returns the member whose pings are late for most of its peers, or the zero value.
func (c *Cluster) suspect() (suspect Member) {
	for _, m := range c.Members {
		replaces := suspect.ID == "" || suspect.Slow // a second slow member matters more than the one that is drained
		if replaces && mostPeers(c.complaints(m), len(c.Reports)-1) {
			suspect = m
		}
	}
	return suspect
}

// complaints returns the number of members for which m answers pings late.
func (c *Cluster) complaints(m Member) (count int) {
	for _, r := range c.Reports {
		if slices.Contains(r.Slow, m.ID) {
			count++
		}
	}
	return count
}

// waitingFor returns the IDs of the nodes that m answers late, and whether they are most of its peers.
func (c *Cluster) waitingFor(m Member) (ids []string, most bool) {
	for id, r := range c.Reports {
		if slices.Contains(r.Slow, m.ID) || slices.Contains(r.Late, m.ID) {
			ids = append(ids, id)
		}
	}
	return ids, mostPeers(len(ids), len(c.Reports)-1)
}

// lateVerdict returns the zero value if m answers in time.
func (c *Cluster) lateVerdict(m Member) activity.Verdict {
	waiting, most := c.waitingFor(m)
	if !most { // to a slow member, all others seem slow
		waiting = slices.DeleteFunc(waiting, func(id string) bool {
			_, slow := c.waitingFor(c.member(id))
			return slow || c.member(id).Slow
		})
	}
	mayBeDead := !m.Alive && !c.own().HasLeader // only a leader can declare a dead member down
	if len(waiting) == 0 || !m.Up || mayBeDead {
		return activity.Verdict{}
	}
	v := activity.Verdict{Node: m.Name, Note: m.Slots == 0}
	onlyRequests, uncalled := true, true
	for _, id := range waiting {
		r := c.Reports[id]
		onlyRequests = onlyRequests && !slices.Contains(r.Slow, m.ID) && !slices.Contains(r.Silent, m.ID)
		uncalled = uncalled && slices.Contains(r.Uncalled, m.ID) // only so does m itself know
		v.Waiting = append(v.Waiting, c.nameOf(id))
	}
	slices.Sort(v.Waiting)
	if m.Slots > 0 {
		v.Problem = ", so the clients of its slots get the fallback there"
	}
	switch {
	case onlyRequests:
		v.Cause, v.Note, v.Problem = activity.LateRequests, true, " for some requests"
		v.Advice = "If this lasts, look for a flood or a busy bucket with rlserver top, and check its CPU and its network."
	case !most:
		v.Cause = activity.BadLink
		v.Advice = "Check its load, and the network and firewalls between these nodes. " +
			"If only that link is bad, stop the node at one of its ends."
	case !m.Alive || uncalled:
		v.Cause, v.Advice = activity.ClosedPort, "Open its bus port to the other members, or stop it."
	default:
		v.Cause, v.Advice = activity.SlowNode, "If rlserver top shows no flood or busy bucket, repair its machine or its network."
	}
	return v
}

func (c *Cluster) nameOf(id string) string {
	if id == c.ID {
		return c.Name
	}
	return c.member(id).Name
}

func (c *Cluster) allShortOfCPU() bool {
	for _, r := range c.Reports {
		if r.CPU.Cores == 0 || r.CPU.hasReserve() {
			return false
		}
	}
	return len(c.Reports) > 1
}

// drained returns the member that the leader has drained, or the zero value.
func (c *Cluster) drained() Member {
	if i := slices.IndexFunc(c.Members, func(m Member) bool { return m.Slow }); i >= 0 {
		return c.Members[i]
	}
	return Member{}
}

// toldOfDrain reports whether m is the judging node, and the most current of the others says that it is drained. Its own
// Raft log may be old, and if it hears no other member, it has nowhere to send its callers.
func (c *Cluster) toldOfDrain(m Member) bool {
	if m.ID != c.ID {
		return false
	}
	newest := &Report{}
	for _, other := range c.Members {
		if r := c.Reports[other.ID]; r != nil && other.ID != c.ID && r.Applied > newest.Applied {
			newest = r
		}
	}
	return newest.Drained == c.ID
}

// drainedVerdict returns the verdict on a member that the leader has drained. do has the actions for its being slow.
func (c *Cluster) drainedVerdict(m Member, do activity.Actions, wellFor time.Duration) activity.Verdict {
	if c.toldOfDrain(m) {
		do |= activity.Unready | activity.Patient
	}
	// A member that cannot be called gets no Raft log and hands nothing over, although it can renew its lease.
	if m.Slow && m.Slots > 0 && !m.Alive {
		do |= activity.RefuseLease
	}
	needed := !slices.ContainsFunc(c.Members, func(other Member) bool { return other.Takes })
	recovered := wellFor >= firstProbation<<min(m.TimesSlow-1, maxDoublings)
	if mayReturn := needed || recovered; m.Slow && mayReturn {
		do |= activity.Undrain
	}
	v := activity.Verdict{
		Node: m.Name, Cause: activity.Drained, Do: do, Note: m.Slots == 0,
		Problem: "is drained, because it answered the other members late or not at all",
		Advice: "Repair its machine, network or firewall, or stop it. It gets slots again when it has been well for some minutes, " +
			"or after a restart or rlserver cluster undrain " + m.Name + ".",
	}
	if !m.Alive && c.Reports[m.ID] != nil {
		v.Cause, v.Problem = activity.ClosedPort, "is drained, because it runs but the other members cannot call it"
	}
	return v
}
