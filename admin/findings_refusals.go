package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// judgeRefusals adds a finding for each user that a node has refused, with all of its addresses. It is
// a note unless a caller that needs decisions keeps being refused.
func (f *findings) judgeRefusals(h *activity.Health) {
	var order []activity.Caller
	groups := map[activity.Caller][]activity.Refusal{}
	for _, r := range h.Refusals {
		caller := r.Caller
		caller.Host = ""
		if groups[caller] == nil {
			order = append(order, caller)
		}
		groups[caller] = append(groups[caller], r)
	}
	for _, caller := range order {
		cure := cmp.Or(display.Readable(caller.Cure), "Correct the caller's login or its rights.")
		name, problem := display.Readable(h.Node), describeRefusals(groups[caller], h.Now)
		lasts := slices.ContainsFunc(groups[caller], func(r activity.Refusal) bool { return !r.Brief })
		if lasts && caller.Entrance != activity.OnAdminAddr {
			f.add(adminapi.TopicServer, name, problem, cure+" Until then, its requests may pass without a limit.")
		} else {
			f.note(adminapi.TopicServer, name, problem, cure+" If somebody has only mistyped, this note ends after five minutes.")
		}
	}
}

// describeRefusals describes refusals that differ only in their address.
func describeRefusals(group []activity.Refusal, now int64) string {
	var hosts []string
	var count uint64
	var last int64
	for _, r := range group {
		hosts = append(hosts, r.Host)
		count += r.Count
		last = max(last, r.Last)
	}
	from := display.List(hosts, display.NamesShown)
	caller, who := group[0].Caller, "a caller"
	if caller.User != "" {
		who = "the user " + caller.User
	}
	times := "once,"
	if count > 1 {
		times = display.Count(count) + " times, last"
	}
	ago := time.Duration(max(now-last, 0)).Truncate(time.Second)
	return display.Readable(fmt.Sprintf("refused %s from %s %s: %s (%s %s ago)", who, from, caller.Entrance, caller.Why, times, ago))
}
