package fitness

import (
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// judgeState compares the judging node's replicated state with that of the others. A damaged node hands no slot
// over, because its slot table may be wrong.
func (j *Judgment) judgeState(c *Cluster) {
	switch d := c.Difference; {
	case d.Outvoted:
		j.add(activity.Verdict{
			Node: c.Name, Cause: activity.DamagedState,
			Do:      activity.HandOver | activity.Unready | activity.RefuseChanges | activity.RefuseCallers | activity.Quit,
			Problem: "has a damaged copy of the cluster state, so it has given up its slots and refuses its callers",
			Advice: "Stop it, run rlserver cluster remove " + c.Name + " on another node, " +
				"and start it with an empty directory.",
		})
	case len(d.From) > 0:
		j.add(activity.Verdict{
			Node: c.Name, Cause: activity.DisputedState,
			Problem: "has another cluster state than " + display.List(d.From, display.NamesShown) + ", and no majority agrees",
			Advice: "Limits may not be exact. Start or upgrade the other members, if there are any. If that does not settle it, choose the node " +
				"whose policies and records are right, back it up, and rebuild the cluster from it with rlserver cluster recover.",
		})
	}
}
