package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// fullMemory is the fraction of --max-memory from which a node gets a note, as in the alert
// RlserverMemoryFillsUp.
const fullMemory = 0.9

// Abandoned requests are reported from this number in a minute, if they are also this fraction of the decisions, as
// in the alert RlserverCallersGiveUp.
const (
	manyAbandoned     = 10
	abandonedFraction = 0.01
)

func (f *findings) judgeNode(h *activity.Health, status *adminapi.Status) {
	name := display.Readable(h.Node)
	state := func(topic, why, problem, action string) {
		if why != "" {
			f.add(topic, name, problem+": "+display.Readable(why), action)
		}
	}
	recent := func(topic string, n uint64, problem, action string) {
		if n > 0 {
			f.add(topic, name, problem+inLastMinute(n), action)
		}
	}
	explained := func(v activity.Verdict) bool { return v.Node == h.Node && v.Do.Has(activity.Unready) }
	if !slices.ContainsFunc(h.Verdicts, explained) {
		f.judgeReadiness(name, h.NotReady, status)
	}
	state(adminapi.TopicServer, h.Stuck, "may hang", "Save its /debug/pprof/goroutine?debug=2, and restart it.")
	if h.NoLeader && status.Leader != "" && h.NotReady == "" {
		f.add(adminapi.TopicLeader, name, "knows no leader", "Check its network to the other members.")
	}
	state(adminapi.TopicDisk, h.Disk, "cannot save its buckets",
		"Free space or repair the disk. Until then, a crash loses its latest counts.")
	recent(adminapi.TopicDisk, h.Recent.Damaged, "found damaged parts in its files", "Check the disk. Its log names the files.")

	recent(adminapi.TopicMemory, h.Recent.EvictedCustomers, "evicted the counts of clients with a record",
		"Raise --max-memory, because their quotas alone do not fit. Then load the latest backup with rlserver restore.")
	const moreMemory = "Raise --max-memory, or find the source of the keys."
	recent(adminapi.TopicMemory, h.Recent.NoRoom, "failed decisions because its memory is full", moreMemory)
	recent(adminapi.TopicMemory, h.Recent.Evicted, "evicted keys that were in use", moreMemory)
	if fraction := display.Fraction(h.Memory, h.MemoryLimit); fraction >= fullMemory && h.Recent.NoRoom+h.Recent.Evicted == 0 {
		f.note(adminapi.TopicMemory, name, "uses "+display.Percent(fraction)+" % of its memory for keys", moreMemory)
	}
	recent(adminapi.TopicServer, h.Recent.Panics, "failed commands because of a bug", "Report the stack traces in its log.")
	recent(adminapi.TopicServer, h.Recent.Refused, "refused connections at --max-clients",
		"Look for leaks with CLIENT LIST, or raise --max-clients.")
	recent(adminapi.TopicServer, h.Recent.NoAccepts, "could not accept connections",
		"Read its log, and raise the limit of file descriptors.")
	f.judgeAbandoned(name, &h.Recent)
	f.judgeTokens(name, h)
	f.judgeRefusals(h)
}

// judgeReadiness reports why a node is not ready. That is a note if it has no slots, as a gateway that stops. But the
// node that was asked cannot vouch for the cluster before it is ready.
func (f *findings) judgeReadiness(name, why string, status *adminapi.Status) {
	if why == "" {
		return
	}
	ownsSlots := slices.ContainsFunc(status.Nodes, func(n adminapi.Node) bool { return n.Name == name && n.Slots > 0 })
	f.report(ownsSlots || name == status.Node, adminapi.TopicMembers, name,
		"is not ready: "+display.Readable(why), "If this lasts, read its log.")
}

// judgeAbandoned reports callers that left before the answer. That is a note if their visitors may have left.
func (f *findings) judgeAbandoned(name string, recent *activity.Counters) {
	many := func(n uint64) bool {
		return n >= manyAbandoned && float64(n) >= abandonedFraction*float64(recent.Allowed+recent.Denied)
	}
	switch {
	case many(recent.TimedOut):
		f.add(adminapi.TopicServer, name,
			"had callers that timed out before the answer, so requests may pass unchecked"+inLastMinute(recent.TimedOut),
			"Look for a flood with rlserver top. Give the node and the proxy more CPU, or raise the proxy's timeout as in the examples.")
	case many(recent.Abandoned):
		f.note(adminapi.TopicServer, name, "had callers that gave up before the answer"+inLastMinute(recent.Abandoned),
			"That is harmless if their visitors have left, as after a flood. "+
				"If the proxy's log shows timeouts or unchecked requests, raise its timeout as in the examples.")
	}
}

func inLastMinute(n uint64) string { return " (" + display.Count(n) + " in the last minute)" }

// Rejected tokens are reported from this number in a minute, if they are also this fraction of a node's tokens.
const (
	manyRejected     = 10
	rejectedFraction = 0.9
)

// judgeTokens reports a node that counts signed-in users by their addresses, or that soon may.
func (f *findings) judgeTokens(name string, h *activity.Health) {
	const checkProvider = "Check --jwks, and that this machine reaches the provider."
	keysError := display.Readable(h.Tokens.FetchError)
	if keysError != "" && !h.Tokens.HasKeys {
		f.add(adminapi.TopicServer, name, "has no keys for tokens, so signed-in users count by their addresses: "+keysError, checkProvider)
		return
	}
	if keysError != "" {
		f.note(adminapi.TopicServer, name, "cannot fetch the keys for tokens, and uses the last ones: "+keysError, checkProvider)
	}
	rejected, all := h.Recent.RejectedTokens, h.Recent.RejectedTokens+h.Recent.AcceptedTokens
	if rejected >= manyRejected && float64(rejected) >= rejectedFraction*float64(all) {
		problem := fmt.Sprintf("has rejected %s of %s tokens in the last minute, the latest because %s",
			display.Count(rejected), display.Count(all), display.Readable(h.Tokens.Rejection))
		f.add(adminapi.TopicServer, name, problem,
			"These visitors count by their addresses. Unless their tokens are forged or old, correct the setting.")
	}
}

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

// showVerdicts adds a finding for each verdict of package fitness.
func (f *findings) showVerdicts(verdicts []activity.Verdict) {
	for _, v := range verdicts {
		f.report(!v.Note, topicOf(v.Cause), display.Readable(v.Node),
			display.Readable(v.Describe()), display.Readable(v.Advice))
	}
}

func topicOf(cause activity.Cause) string {
	switch cause {
	case activity.HangingDisk, activity.SlowDisk:
		return adminapi.TopicDisk
	case activity.DateDiffers:
		return adminapi.TopicServer
	case activity.ClosedPort, activity.SlowNode, activity.BadLink, activity.LateRequests, activity.ShortOfCPU:
		return adminapi.TopicFallbacks
	default:
		return adminapi.TopicMembers
	}
}
