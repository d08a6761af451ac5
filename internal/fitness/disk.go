package fitness

import (
	"time"

	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
)

const (
	slowSync    = 100 * time.Millisecond // times the multiplier
	hangingSync = 10 * time.Second
)

// judgeDisks names the nodes whose disks are slow or hang. They keep their slots, because deciding needs no disk.
func (j *Judgment) judgeDisks(c *Cluster) {
	hasSuccessor := false
	for _, m := range c.Members {
		switch r := c.Reports[m.ID]; {
		case r == nil || m.ID == c.ID:
		case c.diskVerdict(r.Syncs).Cause != "":
			j.NoSuccessors = append(j.NoSuccessors, m.ID)
		case m.Votes && m.Alive:
			hasSuccessor = true
		}
	}
	v := c.diskVerdict(c.own().Syncs)
	if v.Cause == "" {
		return
	}
	v.Node = c.Name
	if hasSuccessor {
		v.Do = activity.HandOver
	}
	j.add(v)
}

// diskVerdict returns a verdict without a node, or the zero value if the disk is sound.
func (c *Cluster) diskVerdict(s activity.Syncs) (v activity.Verdict) {
	switch {
	case s.Waiting >= hangingSync:
		v.Cause, v.Problem = activity.HangingDisk, "has a disk that has not answered for "+display.Duration(s.Waiting.Truncate(time.Second))
	case s.Usual >= c.scaled(slowSync):
		v.Cause, v.Problem = activity.SlowDisk, "has a slow disk, whose syncs take "+display.Duration(s.Usual.Round(time.Millisecond))
	default:
		return v
	}
	v.Problem += ". The counts of the last " + display.Duration(s.Unsaved.Round(time.Second)) + " are unsaved"
	v.Advice = "Repair the disk, or move the node to a faster one."
	return v
}
