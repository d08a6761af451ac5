package admin

import (
	"fmt"
	"slices"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// outage is what a cluster lacks after members have failed.
type outage struct {
	status          *adminapi.Status
	down            []string // the members that are down
	uncalled        []string // the members that run behind a closed port
	voterDown       bool
	unserved, slots int64
	awaited         []activity.Awaited
}

func newOutage(status *adminapi.Status, slots int64, awaited []activity.Awaited, verdicts []activity.Verdict) *outage {
	o := &outage{status: status, unserved: slots, slots: slots, awaited: awaited}
	for _, n := range status.Nodes {
		if n.Serves {
			o.unserved -= n.Slots
		}
		if !n.Alive {
			o.down = append(o.down, n.Name)
			o.voterDown = o.voterDown || n.Votes
		}
	}
	for _, v := range verdicts {
		if v.Cause == activity.ClosedPort {
			o.uncalled = append(o.uncalled, display.Readable(v.Node))
		}
	}
	return o
}

// judgeOutage puts one finding first, whose first sentence says which members are down and whether limits hold.
// It needs all other findings, because it must not contradict them.
func (f *findings) judgeOutage(o *outage) {
	first := adminapi.Finding{Topic: adminapi.TopicMembers, Action: o.cure()}
	if o.unserved > 0 {
		first.Topic = adminapi.TopicFallbacks
	}
	if len(o.down) == 1 {
		first.Node = o.down[0]
	}
	whyInexact, risks := o.whyInexact(), o.risks()
	switch {
	case len(o.down) > 0 && whyInexact != "":
		first.Problem = o.whoIsDown() + ", and limits are not exact, because " + whyInexact
	case len(o.down) > 0:
		first.Problem = o.whoIsDown() + ", " + f.limitsAfterTakeover()
		first.Note = risks == ""
	case whyInexact != "":
		first.Problem = "Limits are not exact, because " + whyInexact
	case len(o.awaited) > 0:
		first.Problem = display.Readable(o.awaited[0].Node) + " has yet to report its counts after a failure."
	default:
		return
	}
	first.Problem += risks
	*f = slices.Insert(*f, 0, first)
}

func (o *outage) whoIsDown() string {
	if len(o.down) == 1 {
		return o.down[0] + " is down or unreachable"
	}
	return display.List(o.down, display.NamesShown) + " are down or unreachable"
}

// whyInexact returns the end of a sentence, or "" if all slots are served with their counts.
func (o *outage) whyInexact() string {
	switch {
	case o.status.SpareVoters() < 0:
		return "the other nodes cannot take over without a majority of the voters. Each of them decides by itself."
	case o.unserved == o.slots:
		return o.status.Node + " reaches no node that can serve its slots. Every decision is a fallback."
	case o.unserved > 0:
		return fmt.Sprintf("no node serves %s of %s slots. Their decisions are fallbacks until another node takes over.",
			display.Count(o.unserved), display.Count(o.slots))
	case slices.ContainsFunc(o.awaited, func(a activity.Awaited) bool { return a.All > 0 }):
		return "counts are missing. Some clients can use their units again."
	}
	return ""
}

// limitsAfterTakeover returns the end of a sentence, which agrees with the findings.
func (f *findings) limitsAfterTakeover() string {
	switch {
	case slices.ContainsFunc(*f, func(f adminapi.Finding) bool { return isRed(f) && f.Topic == adminapi.TopicFallbacks }):
		return "and limits were not exact in the last seconds, although the other nodes have taken over."
	case slices.ContainsFunc(*f, isRed):
		return "but that does not affect the limits, because the other nodes have taken over."
	}
	return "but limits hold, because the other nodes have taken over."
}

// risks returns sentences about what is missing or could be lost, each after a space.
func (o *outage) risks() (text string) {
	for _, a := range o.awaited {
		if a.All > 0 {
			text += " " + display.Readable(a.Node) + " has the counts of " + display.Plural(a.All, "slot") + "."
		}
	}
	if text == "" && len(o.awaited) > 0 {
		text = " Requests of the last moment before the failure may not be counted yet."
	}
	if o.voterDown && o.status.SpareVoters() == 0 {
		text += " The cluster cannot lose another voter."
	}
	return text
}

func (o *outage) cure() string {
	if len(o.down) == 0 {
		return "If this lasts, read the logs of the nodes, and check their network. If all nodes are drained, undrain one."
	}
	stopped := slices.DeleteFunc(slices.Clone(o.down), func(name string) bool { return slices.Contains(o.uncalled, name) })
	if len(stopped) == 0 {
		return "Open the bus port of " + display.List(o.down, display.NamesShown) + " to the other members."
	}
	start := "Start " + display.List(stopped, display.NamesShown) + " again, or repair the network."
	if o.status.Leader == "" { // only a leader can remove a member
		return start
	}
	return start + " If a node is lost for good, remove it with rlserver cluster remove, which gives up the counts that only it has."
}

// judgeCounts reports the counts that were given up, and those that one zone could take with it.
func (f *findings) judgeCounts(r *activity.Risks, report *activity.Report) {
	if past := report.GivenUpPast(); r.GivenUp > past {
		f.add(adminapi.TopicMembers, "", fmt.Sprintf("The counts of %s were given up, because %s was removed or had lost them",
			display.Plural(int(r.GivenUp-past), "slot"), display.Readable(r.GivenUpFrom)),
			"Their clients can use their units again. Load the latest backup with rlserver restore. This finding ends after an hour.")
	}
	for _, z := range r.Zones {
		if z.BothCopies > 0 {
			f.note(adminapi.TopicMembers, "", "Zone "+display.Readable(z.Name)+" holds both copies of "+display.Plural(z.BothCopies, "slot"),
				"If this lasts, start or undrain a member with another --failure-zone.")
		}
		if z.Majority {
			f.note(adminapi.TopicLeader, "", "Without zone "+display.Readable(z.Name)+", the voters have no majority",
				"If this lasts, run members in at least three zones, each with its --failure-zone.")
		}
	}
}
