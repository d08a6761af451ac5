package fitness

import (
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

// outvotedFor is how long a majority must contradict a running node before it gives up its slots, times the multiplier.
const outvotedFor = 10 * time.Second

// judgeDates names the nodes with a wrong date. A node that has left stays away, because it reads the date only at its start.
func (j *Judgment) judgeDates(c *Cluster, now time.Time) {
	own := c.Date
	own.Node = c.Name
	lasted := j.outvoted.observe(Member{}, c.DateOutvoted && !own.Waits, now)
	if j.LeftWith.Left {
		own = j.LeftWith
	} else if lasted >= c.scaled(outvotedFor) {
		own.Left = true
		j.LeftWith = own
	}
	var do activity.Actions
	switch {
	case own.Waits: // a leader that has not registered takes no slots over
		do = activity.HandOver | activity.Unready | activity.RefuseChanges
	case own.Left:
		do = activity.Leave | activity.RefuseChanges
	}
	j.addDate(own, do)
	for _, other := range c.WaitForDate {
		j.addDate(other, 0)
	}
}

func (j *Judgment) addDate(w activity.WrongDate, do activity.Actions) {
	if problem, advice := w.Describe(); problem != "" {
		j.add(activity.Verdict{Node: w.Node, Cause: activity.DateDiffers, Do: do, Problem: problem, Advice: advice})
	}
}
