package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/cluster/fitness"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

// Fallbacks need attention from this number in a second, if they are also this fraction of the decisions.
const (
	manyFallbacks    = 1
	fallbackFraction = 0.05
)

// findings collects what is wrong with a cluster. No other code judges its health.
type findings []adminapi.Finding

// report adds a finding. It needs attention if limits do not hold or data is at risk, and is otherwise a note.
// The problem of a node continues a sentence that begins with its name.
func (f *findings) report(needsAttention bool, topic, node, problem, action string) {
	problem = strings.TrimPrefix(node+" "+problem, " ") + "."
	*f = append(*f, adminapi.Finding{Topic: topic, Node: node, Problem: problem, Action: action, Note: !needsAttention})
}

// add adds a finding that needs attention.
func (f *findings) add(topic, node, problem, action string) {
	f.report(true, topic, node, problem, action)
}

// note adds a finding that needs no attention.
func (f *findings) note(topic, node, problem, action string) {
	f.report(false, topic, node, problem, action)
}

func isRed(f adminapi.Finding) bool { return !f.Note }

// judgeCluster returns the findings, the most serious first. slots is the number of all slots.
func judgeCluster(
	status *adminapi.Status, report *activity.Report, slots int64, risks *activity.Risks, limits visibleLimits, now int64,
) []adminapi.Finding {
	f := findings{}
	f.judgeSeparate(report.Health)
	verdicts := fitness.Collect(report.Health)
	f.showVerdicts(verdicts)
	// A node that has not joined knows no members. It decides nothing, and is judged as not ready.
	inCluster := status.Mode != "standalone" && status.Cluster != ""
	outage := newOutage(status, slots, risks.Awaited, verdicts)
	if inCluster {
		if outage.unserved == 0 {
			f.judgeFallbacks(status.Rates)
		}
		f.judgeVoters(outage)
		f.judgeMembers(status, report)
		f.judgeCounts(risks, report)
	}
	for i := range report.Health {
		f.judgeNode(&report.Health[i], status)
	}
	f.judgeMistakes(report.Health)
	f.judgePasswords(report.Health)
	f.judgeCertificates(report.Health, time.Unix(0, now))
	f.judgePolicies(limits.warnings)
	f.judgeLoad(status, report, limits.policies)
	f.judgeSettings(report.Health)
	f.judgeSecrets(report)
	if inCluster {
		f.judgeOutage(outage)
	}
	var unknown []string
	for _, n := range status.Nodes {
		if n.Alive && n.Figures == nil && !slices.ContainsFunc(f, func(f adminapi.Finding) bool { return f.Node == n.Name }) {
			unknown = append(unknown, n.Name)
		}
	}
	if len(unknown) > 0 {
		f.note(adminapi.TopicMembers, "", "Disk, memory, fallbacks and history are unknown for "+strings.Join(unknown, ", "),
			"If a gateway stays unknown, check its network.")
	}
	slices.SortStableFunc(f, func(a, b adminapi.Finding) int { return oneIf(a.Note) - oneIf(b.Note) })
	return f
}

// judgeFallbacks reports the fallbacks of a cluster whose slots are all served.
func (f *findings) judgeFallbacks(rates adminapi.Rates) {
	if rates.Fallbacks == 0 {
		return
	}
	fraction := rates.Fallbacks / max(rates.Allowed+rates.Denied, rates.Fallbacks)
	problem := display.Percent(fraction) + " % of the decisions of the last 10 seconds were fallbacks"
	const action = "If this lasts, look for overload or a bad network. The logs of the nodes with fallbacks name the cause."
	f.report(rates.Fallbacks >= manyFallbacks && fraction >= fallbackFraction, adminapi.TopicFallbacks, "", problem, action)
}

// judgeVoters reports a cluster without a leader, and one with too few voters although none is down.
func (f *findings) judgeVoters(o *outage) {
	const noLeader = "There is no leader, so slots, policies and members cannot change"
	switch spare := o.status.SpareVoters(); {
	case o.status.Leader == "" && spare < 0:
		f.add(adminapi.TopicLeader, "", noLeader, "Bring a majority of the voters back.")
	case o.status.Leader == "":
		f.add(adminapi.TopicLeader, "", noLeader, "Wait some seconds for the election. If this lasts, read the logs of the voters.")
	case spare == 0 && !o.voterDown:
		f.note(adminapi.TopicLeader, "", "The cluster has fewer than three voters, so it cannot lose one",
			"To survive the failure of a node, run at least three nodes, with --voters 3 or more.")
	}
}

// judgeMembers reports the members that run, but do not do their part.
func (f *findings) judgeMembers(status *adminapi.Status, report *activity.Report) {
	for _, n := range status.Nodes {
		silent := slices.ContainsFunc(report.Missing, func(name string) bool { return display.Readable(name) == n.Name })
		switch {
		case n.Role == adminapi.RoleGateway || !n.Alive:
		case silent:
			f.note(adminapi.TopicMembers, n.Name, "did not report in time", "Check its load and its network.")
		case !n.Serves && n.Slots > 0 && status.Leader != "": // without a leader, no member has a lease for long
			f.add(adminapi.TopicMembers, n.Name, "has no lease, so it cannot serve its slots",
				"Check its load and its network to the voters.")
		}
	}
}

const (
	// busyRate is the allowed requests per second from which one bucket is worth a note.
	busyRate = 500
	// topSeconds is the longest time that a count of activity.Top covers.
	topSeconds = 120
)

// judgeLoad suggests PREFETCH for each policy with a bucket that alone gets more than an owner's even part of all
// requests. Denied requests do not count, because PREFETCH does nothing for them.
func (f *findings) judgeLoad(status *adminapi.Status, report *activity.Report, view *policy.View) {
	owners := 0
	for _, n := range status.Nodes {
		if n.Slots > 0 {
			owners++
		}
	}
	if owners < 2 {
		return
	}
	for _, p := range report.Policies {
		rule := view.Get(p.Name)
		if rule == nil || rule.Prefetch {
			continue
		}
		rate := busiestBucket(rule, p, report)
		if rate < busyRate || rate <= report.Allowed/float64(owners) || !acceptsPrefetch(view, rule) {
			continue
		}
		problem := fmt.Sprintf("The load is uneven: one bucket of policy %s sends %s requests per second to one node",
			display.Readable(p.Name), display.Count(int64(rate)))
		f.note(adminapi.TopicServer, "", problem, "Add PREFETCH to the policy, if a burst may exceed its limit a little.")
	}
}

// busiestBucket returns at least how many requests per second the policy's busiest bucket allows.
func busiestBucket(rule *policy.Rule, p activity.PolicyRate, report *activity.Report) float64 {
	if rule.Per != nil && len(rule.Per) == 0 {
		return p.Asked - p.Denied
	}
	i := slices.IndexFunc(report.MostAsked, func(t activity.Top) bool { return t.Policy == p.Name })
	if i < 0 {
		return 0
	}
	return min(float64(report.MostAsked[i].Count)/topSeconds, p.Asked) - p.Denied
}

func acceptsPrefetch(view *policy.View, rule *policy.Rule) bool {
	changed := rule.Policy
	changed.Prefetch = true
	compiled, err := policy.Recompile(changed, limit.DefaultBounds())
	return err == nil && view.Check(compiled) == nil
}
