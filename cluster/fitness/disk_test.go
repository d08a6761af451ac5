package fitness

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

func TestDiskVerdict(t *testing.T) {
	const ms = time.Millisecond
	const repair = "Repair the disk, or move the node to a faster one."
	single := func(c *Cluster) { c.Members = c.Members[:1] }
	tripled := func(c *Cluster) { c.Multiplier = 3 }
	withoutVote := func(c *Cluster) { c.Members[0].Votes = false }
	othersSlow := func(c *Cluster) { c.Reports["b"].Syncs.Usual, c.Reports["x"].Syncs.Waiting = time.Second, time.Minute }
	for name, test := range map[string]struct {
		syncs        activity.Syncs
		change       change
		want, ending string // the summary; the end of the problem and the advice
	}{
		"sound":         {syncs: activity.Syncs{Usual: 199 * ms, Unsaved: time.Hour}},
		"one long sync": {syncs: activity.Syncs{Waiting: 9999 * ms}},
		"slow": {
			activity.Syncs{Usual: 300 * ms, Unsaved: 1200 * ms},
			nil,
			"a slow_disk HandOver (note)", "take 300ms. The counts of the last 2s are unsaved. " + repair,
		},
		"too slow to vote": {
			activity.Syncs{Usual: 900 * ms}, nil, "a slow_disk HandOver", "--raft-multiplier 3, or the cluster may elect no leader after a failure.",
		},
		"with that multiplier": {activity.Syncs{Usual: 900 * ms}, tripled, "a slow_disk HandOver (note)", repair},
		"no voter":             {activity.Syncs{Usual: 900 * ms}, withoutVote, "a slow_disk HandOver", repair},
		"single":               {activity.Syncs{Usual: 900 * ms}, single, "a slow_disk", "No counts are unsaved yet. " + repair},
		"no sound successor":   {activity.Syncs{Usual: 300 * ms}, othersSlow, "a slow_disk (note)", repair},
		"hanging": {
			activity.Syncs{Waiting: 10500 * ms, Unsaved: 11 * time.Second},
			nil,
			"a hanging_disk HandOver", "not answered for 10s. The counts of the last 11s are unsaved. " + repair,
		},
	} {
		c := sound("a")
		c.Reports["a"].Syncs = test.syncs
		if test.change != nil {
			test.change(c)
		}
		verdicts := judgeFor(c, &Judgment{}, 0, 0).Verdicts
		if got := summary(verdicts); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
		for _, v := range verdicts {
			if got := v.Problem + ". " + v.Advice; !strings.HasSuffix(got, test.ending) {
				t.Errorf("%s: %q does not end with %q", name, got, test.ending)
			}
		}
	}
}
