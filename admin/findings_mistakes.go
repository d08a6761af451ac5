package admin

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/ops"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/display"
)

// judgeMistakes adds one finding for each route with lasting mistakes, because all nodes usually have the same.
func (f *findings) judgeMistakes(all []activity.Health) {
	sums, nodes := map[string]activity.Mistake{}, map[string][]string{}
	for i := range all {
		for _, m := range all[i].Mistakes {
			m.Count += sums[m.Route].Count
			m.Requests += sums[m.Route].Requests
			sums[m.Route], nodes[m.Route] = m, append(nodes[m.Route], all[i].Node)
		}
	}
	for _, route := range slices.Sorted(maps.Keys(sums)) {
		m := sums[route]
		problem := fmt.Sprintf("In the last minute, %s of %s requests to %s on %s got no decision: %s",
			display.Count(m.Count), display.Count(m.Requests), route, display.List(nodes[route], display.NamesShown), m.Cause)
		f.add(adminapi.TopicServer, "", display.Readable(problem),
			"Correct the caller's configuration, or the policy. Until then, these requests fail, or pass without a limit.")
	}
}

// judgeTwoLimits adds one finding for each pair of limits with which a key was asked in turn.
func (f *findings) judgeTwoLimits(all []activity.Health, caller ops.Caller) {
	reported := map[[2]string]bool{}
	for i := range all {
		two := all[i].TwoLimits
		if two == nil {
			continue
		}
		limits := two.Limits
		slices.Sort(limits[:])
		if reported[limits] {
			continue
		}
		reported[limits] = true
		key := "a key"
		if caller.Sees(two.Key) && caller.Runs("rl.top") {
			key = `the key "` + display.Readable(two.Key) + `"`
		}
		f.add(adminapi.TopicServer, "",
			fmt.Sprintf("In the last minute, RL.ALLOW got %s with two limits in turn: (%s) and (%s). "+
				"A key has only one bucket, so neither limit holds", key, limits[0], limits[1]),
			"Give each limit its own key, such as login:KEY and api:KEY. If you are deploying a changed limit, this ends by itself.")
	}
}
