package fitness

import (
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

// unreachedFor is how long a member may know no leader while another one does, times the multiplier. After an
// election, that is so for a moment.
const unreachedFor = time.Second

// judgePolicies finds out whether the judging node has missed a change that decisions need, because the leader cannot
// call it. A node that is only behind goes on deciding, and so does one that hears of no member that has the change.
func (j *Judgment) judgePolicies(c *Cluster, before *Judgment, now time.Time) {
	own, someHaveLeader := c.own(), false
	var applied, owners uint64
	j.policies = before.policies
	for _, r := range c.Reports {
		someHaveLeader = someHaveLeader || r.HasLeader
		applied, owners, j.policies = max(applied, r.Applied), max(owners, r.Owners), max(j.policies, r.Policies)
	}
	var missed []string
	if own.Applied < j.policies && j.policies <= applied {
		missed = append(missed, "the policies or clients")
	}
	if own.Applied < owners {
		missed = append(missed, "the slots' owners")
	}
	// A node also knows no leader while it writes its vote.
	waitsForDisk := own.Syncs.Waiting >= c.scaled(slowSync) || c.diskVerdict(own.Syncs).Cause != ""
	uncalled := someHaveLeader && !own.HasLeader && !waitsForDisk
	unreached := j.unreached.observe(Member{}, uncalled, now) >= c.scaled(unreachedFor)
	refused := slices.ContainsFunc(before.Verdicts, func(v activity.Verdict) bool { return v.Cause == activity.OldPolicies })
	refuses := unreached || refused // until it has caught up
	if refuses && len(missed) > 0 {
		j.add(activity.Verdict{
			Node: c.Name, Cause: activity.OldPolicies, Do: activity.Unready | activity.RefuseCallers,
			Problem: "refuses its callers, because the leader cannot call it and it has missed a change of " +
				strings.Join(missed, " and of "),
			Advice: "Open its bus port to the other members, or stop it. " +
				"Until then, the requests of callers that know no other node fail, or pass without a limit.",
		})
	}
}
