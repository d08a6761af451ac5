package admin

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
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
