package fitness

import (
	"fmt"
	"time"

	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

const (
	slowSync = 200 * time.Millisecond // times the multiplier
	// votingSync, times the multiplier, is the longest sync with which a voter surely helps to elect a leader. Its vote
	// takes four syncs, and must arrive within 2 s times the multiplier.
	votingSync  = 400 * time.Millisecond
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
	votesWithOthers := len(c.Members) > 1 && c.member(c.ID).Votes
	if v.Cause == activity.SlowDisk && !v.Note && votesWithOthers {
		needed := int((c.own().Syncs.Usual + votingSync - 1) / votingSync)
		v.Advice += fmt.Sprintf(" Until then, start all nodes with --raft-multiplier %d, "+
			"or the cluster may elect no leader after a failure.", needed)
	}
	j.add(v)
}

// diskVerdict returns a verdict without a node, or the zero value if the disk is sound.
func (c *Cluster) diskVerdict(s activity.Syncs) (v activity.Verdict) {
	switch {
	case s.Waiting >= hangingSync:
		v.Cause, v.Problem = activity.HangingDisk, "has a disk that has not answered for "+display.Duration(s.Waiting.Truncate(time.Second))
	case s.Usual >= c.scaled(slowSync):
		v.Cause, v.Problem = activity.SlowDisk, "has a slow disk, whose syncs take "+s.Usual.Round(10*time.Millisecond).String()
		v.Note = s.Usual <= c.scaled(votingSync)
	default:
		return v
	}
	if roundedUp := (s.Unsaved + time.Second - 1).Truncate(time.Second); roundedUp > 0 {
		v.Problem += ". The counts of the last " + display.Duration(roundedUp) + " are unsaved"
	} else {
		v.Problem += ". No counts are unsaved yet"
	}
	v.Advice = "Repair the disk, or move the node to a faster one."
	return v
}
