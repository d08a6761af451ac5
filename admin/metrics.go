package admin

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/policy"
)

// kind is a Prometheus metric type.
type kind string

const (
	counter   kind = "counter"
	gauge     kind = "gauge"
	histogram kind = "histogram"
)

// label names a metric label and describes its bounded set of values, in words that follow "NAME is". A label must
// never contain a rate limit key. In a metric's last label, further lines of values become a list on the page.
type label struct{ name, values string }

// selfEvident stands for the values of a label whose name says what they are. The page does not explain such a label.
const selfEvident = "self-evident"

// metric defines one metric for both /metrics and docs/reference/metrics.md.
type metric struct {
	name   string
	kind   kind
	help   string
	labels []label
	// read calls yield with the value and the label values of each series.
	read func(r *reading, yield func(value float64, labels ...string))
	// times returns a histogram metric's observed durations. A histogram sets it instead of read.
	times func(r *reading) *Histogram
}

// reading holds all values that one Prometheus scrape needs.
type reading struct {
	Snapshot
	ready    bool
	policies int64 // number of policies
	records  int64 // number of client records
	byPolicy []PolicyCount
	refused  []Count // refused HTTP requests by reason

	authFailures uint64 // failed HTTP logins
	lastBackup   uint64 // Unix seconds
}

// scalar returns the read function for a metric without labels.
func scalar[N int64 | uint64](field func(*reading) N) func(*reading, func(float64, ...string)) {
	return func(r *reading, yield func(float64, ...string)) { yield(float64(field(r))) }
}

// boolean returns the read function for a metric that is 1 for true and 0 for false.
func boolean(field func(*reading) bool) func(*reading, func(float64, ...string)) {
	return func(r *reading, yield func(float64, ...string)) {
		yield(float64(oneIf(field(r))))
	}
}

// byName returns the read function for a metric with one series per Count, labeled with its name.
func byName(family func(*reading) []Count) func(*reading, func(float64, ...string)) {
	return func(r *reading, yield func(float64, ...string)) {
		for _, c := range family(r) {
			yield(float64(c.N), c.Name)
		}
	}
}

// byCommand returns the read function for a metric with one series per command.
func byCommand(field func(*CommandCount) uint64) func(*reading, func(float64, ...string)) {
	return func(r *reading, yield func(float64, ...string)) {
		for i := range r.Commands {
			yield(float64(field(&r.Commands[i])), r.Commands[i].Name)
		}
	}
}

// byOutcome returns a read function that splits the decisions of all policies into an "allowed" and
// a "denied" series.
func byOutcome(answers func(*PolicyCount) (all, denied uint64)) func(*reading, func(float64, ...string)) {
	return func(r *reading, yield func(float64, ...string)) {
		all, denied := answers(&r.Policies)
		// min prevents an underflow: the two counters are read separately, so denied can exceed
		// all.
		yield(float64(all-min(all, denied)), "allowed")
		yield(float64(denied), "denied")
	}
}

// maxLabelled is the maximum number of policies, and of Envoy rules, that get their own Prometheus
// series.
const maxLabelled = 100

// labelled selects the policies that get their own Prometheus series: the first maxLabelled by
// name. It skips deleted policies and single-client overrides, of which there can be a million.
func labelled(view *policy.View, counts []PolicyCount) []PolicyCount {
	counts = slices.DeleteFunc(counts, func(c PolicyCount) bool {
		rule := view.Get(c.Name)
		return rule == nil || ops.ForOneClient(rule)
	})
	slices.SortFunc(counts, func(a, b PolicyCount) int { return strings.Compare(a.Name, b.Name) })
	return counts[:min(len(counts), maxLabelled)]
}

// labelledRules returns the counts of the first maxLabelled Envoy rules. counts must be sorted.
func labelledRules(counts []EnvoyCount) []EnvoyCount {
	rules := 0
	for i, c := range counts {
		if i == 0 || c.Domain != counts[i-1].Domain || c.Rule != counts[i-1].Rule {
			if rules++; rules > maxLabelled {
				return counts[:i]
			}
		}
	}
	return counts
}

// metrics returns the definitions of all rlserver_* metrics.
func metrics() []metric {
	outcome := []label{{"outcome", "`allowed` or `denied`"}}
	command := []label{{"command", selfEvident}} // a subcommand is written as in client|list
	return []metric{
		{
			name: "rlserver_build_info", kind: gauge,
			help:   "Always 1. The labels name the releases of rlserver and Go.",
			labels: []label{{"version", selfEvident}, {"go_version", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				yield(1, r.Version, runtime.Version())
			},
		},
		{
			name: "rlserver_ready", kind: gauge,
			help: "1 if the health check /readyz succeeds.",
			read: boolean(func(r *reading) bool { return r.ready }),
		},
		{
			name: "rlserver_decisions_total", kind: counter,
			help: "Requests allowed or denied, on all ports. Checks that only read a bucket (option PEEK) are " +
				"left out.",
			labels: []label{
				{"algorithm", "the limit's algorithm. Blocks and exemptions have no algorithm, and are counted " +
					"under `token-bucket`"},
				{"outcome", "`allowed` or `denied`"},
			},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, a := range limit.AllAlgorithms() {
					yield(float64(r.Decisions[a].Allowed), a.String(), "allowed")
					yield(float64(r.Decisions[a].Denied), a.String(), "denied")
				}
			},
		},
		{
			name: "rlserver_decision_duration_seconds", kind: histogram,
			help: "Time from reading a request until its reply is ready. If a caller pipelines several requests, " +
				"each is recorded with the time of the whole batch.",
			times: func(r *reading) *Histogram { return &r.Latency },
		},
		{
			name: "rlserver_decisions_replaced_total", kind: counter,
			help: "Requests that got a fallback or an error, although the bucket's owner may have charged them. " +
				"This happens if the owner changes, or does not reply in time.",
			read: scalar(func(r *reading) uint64 { return r.Replaced }),
		},
		{
			name: "rlserver_remembered_denials_total", kind: counter,
			help: "Requests that this node denied without asking the bucket's owner, because it remembered a " +
				"recent denial for that bucket.",
			read: scalar(func(r *reading) uint64 { return r.Remembered }),
		},
		{
			name: "rlserver_fallbacks_total", kind: counter,
			help:   "Requests that got the fallback because the bucket's owner did not answer.",
			labels: []label{{"answer", "`open` (allow), `closed` (deny), `local` (allow a part of the limit) or `error`"}},
			read:   byName(func(r *reading) []Count { return r.Fallbacks }),
		},
		{
			name: "rlserver_fallback_units_total", kind: counter,
			help: "Units that the fallback allowed while a bucket's owner did not answer. The node asks the " +
				"owner to charge them later.",
			labels: []label{{"outcome", "one of:" +
				"\n`charged`: the owner charged them." +
				"\n`dropped`: they were never charged, because memory was full or this node stopped." +
				"\n`reserved`: they belong to a reservation, and are charged when the caller settles it." +
				"\n`unknown`: the owner did not confirm." +
				"\n`waived`: they are no longer owed, because the bucket has refilled or was reset, or because they are retries with ONCE."}},
			read: byName(func(r *reading) []Count { return r.FallbackUnits }),
		},
		{
			name: "rlserver_give_back_units_total", kind: counter,
			help: "Units that this node tried to refund for denied requests. A refund is due if one policy has charged a " +
				"request, and another policy then denies it.",
			labels: []label{{"outcome", "one of:" +
				"\n`returned`: the refund succeeded." +
				"\n`expired`: the node skipped the refund, because the bucket was about to refill." +
				"\n`lost`: the refund failed." +
				"\n`unknown`: the bucket's owner did not reply."}},
			read: byName(func(r *reading) []Count { return r.GiveBackUnits }),
		},
		{
			name: "rlserver_lost_give_backs_total", kind: counter,
			help: "Refunds for denied requests that the bucket's owner did not confirm. These requests may still " +
				"be in the client's count.",
			read: scalar(func(r *reading) uint64 { return r.LostGiveBacks }),
		},
		{
			name: "rlserver_stock_units_total", kind: counter,
			// Units that are neither used nor returned are in stock, or stay charged.
			help: "Prefetched units. For a policy with PREFETCH, a node fetches a batch of units from the " +
				"bucket's owner, and spends them without asking again.",
			labels: []label{{"event", "`prefetched` (taken), `used` or `returned` (given back)"}},
			read:   byName(func(r *reading) []Count { return r.StockUnits }),
		},
		{
			name: "rlserver_keys_too_long_total", kind: counter,
			help: "Requests that got an error because a key or client name exceeded --max-key.",
			read: scalar(func(r *reading) uint64 { return r.KeysTooLong }),
		},
		{
			name: "rlserver_logs_too_large_total", kind: counter,
			help: "Requests that got an error because their limit exceeded --max-log, the maximum for the " +
				"algorithm sliding-log.",
			read: scalar(func(r *reading) uint64 { return r.LogsTooLarge }),
		},
		{
			name: "rlserver_commands_total", kind: counter, labels: command,
			help: "Commands that this node has run.",
			read: byCommand(func(c *CommandCount) uint64 { return c.Calls }),
		},
		{
			name: "rlserver_commands_rejected_total", kind: counter, labels: command,
			help: "Commands refused for a wrong number of arguments or a missing permission.",
			read: byCommand(func(c *CommandCount) uint64 { return c.Rejected }),
		},
		{
			name: "rlserver_commands_failed_total", kind: counter, labels: command,
			help: "Commands that ran and returned an error.",
			read: byCommand(func(c *CommandCount) uint64 { return c.Failed }),
		},
		{
			name: "rlserver_errors_total", kind: counter,
			help:   "Error replies on the Redis port.",
			labels: []label{{"code", "the error's first word, such as `ERR`"}},
			read:   byName(func(r *reading) []Count { return r.Errors }),
		},
		{
			name: "rlserver_replies_total", kind: counter,
			help: "Replies on the HTTP and gRPC ports.",
			labels: []label{
				{"route", "`allow`, `check`, `refund` or `usage` for the JSON API. For Envoy, it is " +
					"`envoy-json`, `envoy-grpc` or `ext-authz`. Checks from other proxies have the route " +
					"`forward-auth`, and all remaining requests have `other`"},
				{"status", "the HTTP status, or its equivalent for gRPC. A denial has status 200 in the JSON " +
					"API, and 429 or 403 in forward-auth"},
			},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, c := range r.Proxies.Replies {
					yield(float64(c.N), c.Route, strconv.Itoa(c.Status))
				}
			},
		},
		{
			name: "rlserver_abandoned_requests_total", kind: counter,
			help: "Checks whose caller stopped waiting for the reply. A proxy then usually passes the " +
				"visitor's request.",
			labels: []label{{"door", "`http-addr` for the HTTP port, or `grpc-addr` for the gRPC port"}},
			read:   byName(func(r *reading) []Count { return r.Proxies.Abandoned }),
		},
		{
			name: "rlserver_envoy_answers_total", kind: counter,
			help: "Decisions for Envoy's rate limit filter. Each descriptor counts once. If your policies also " +
				"decide the request, it counts once more.",
			labels: []label{
				{"domain", "the domain's name, or empty for an unknown domain"},
				// The rules in use are sorted by domain and name, and the first ones appear.
				{"rule", fmt.Sprintf("the name of the limit that matched in the domain's file. A limit without a "+
					"name is shown by its descriptors, such as `plan=free,user`. For a decision of your "+
					"policies, the label is `(policies)`. At most %d rules appear", maxLabelled)},
				{"answer", "one of:" +
					"\n`allowed`, `denied`: the rule's decision." +
					"\n`shadow_allowed`, `shadow_denied`: what a rule with `shadow_mode` would have decided." +
					"\n`replaced`: another matching rule lists this one under `replaces`." +
					"\n`unmatched`: no rule matched."},
			},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, c := range labelledRules(r.Proxies.Envoy) {
					yield(float64(c.N), c.Domain, c.Rule, c.Answer)
				}
			},
		},
		{
			name: "rlserver_connections", kind: gauge,
			help: "Open connections on the Redis, HTTP and gRPC ports.",
			read: scalar(func(r *reading) int64 { return r.Clients }),
		},
		{
			name: "rlserver_connections_max", kind: gauge,
			help: "Value of --max-clients.",
			read: scalar(func(r *reading) int64 { return r.MaxClients }),
		},
		{
			name: "rlserver_connections_accepted_total", kind: counter,
			help: "Connections that this node has accepted.",
			read: scalar(func(r *reading) uint64 { return r.Accepted }),
		},
		{
			name: "rlserver_connections_refused_total", kind: counter,
			labels: []label{{"reason", "`clients` (--max-clients was reached), `per_addr` (--max-clients-per-addr was " +
				"reached) or `shutdown`"}},
			help: "Connections that this node has refused.",
			read: byName(func(r *reading) []Count { return r.Refused }),
		},
		{
			name: "rlserver_connections_closed_total", kind: counter,
			labels: []label{{"reason", "the cause, such as `peer` (the caller disconnected) or `idle`. " +
				"Connections of the HTTP and gRPC ports show no cause, and are counted under `http` and `grpc`"}},
			help: "Connections that have ended.",
			read: byName(func(r *reading) []Count { return r.Closed }),
		},
		{
			name: "rlserver_accept_errors_total", kind: counter,
			help: "Connections that the node could not accept, usually for lack of file descriptors.",
			read: scalar(func(r *reading) uint64 { return r.AcceptErrors }),
		},
		{
			name: "rlserver_panics_total", kind: counter,
			help: "Commands that crashed on a bug. The log has the stack trace.",
			read: scalar(func(r *reading) uint64 { return r.Panics }),
		},
		{
			name: "rlserver_auth_failures_total", kind: counter,
			help: "Failed logins. The log shows the user and the caller's address.",
			labels: []label{{"door", "`redis` for the Redis port, `http-addr` for the HTTP port, or `grpc-addr` for the " +
				"gRPC port. For the admin port, it is `http`"}},
			read: func(r *reading, yield func(float64, ...string)) {
				yield(float64(r.AuthFailures), "redis")
				yield(float64(r.authFailures), "http")
				for _, c := range r.Proxies.AuthFailures {
					yield(float64(c.N), c.Name)
				}
			},
		},
		{
			name: "rlserver_tls_handshake_failures_total", kind: counter,
			help:   "TLS handshakes that failed or timed out. The log says why.",
			labels: []label{{"door", "the port, as for failed logins"}},
			read:   byName(func(r *reading) []Count { return r.HandshakeFailures }),
		},
		{
			name: "rlserver_certificate_not_after_seconds", kind: gauge,
			// A failed reload leaves the value unchanged.
			help:   "Unix time when this node's loaded certificate expires.",
			labels: []label{{"shown_to", "`clients` for --tls-cert, and `nodes` for --bus-cert"}},
			read:   byName(func(r *reading) []Count { return r.CertificatesEnd }),
		},
		{
			name: "rlserver_received_bytes_total", kind: counter,
			help: "Bytes received from callers.",
			read: scalar(func(r *reading) uint64 { return r.BytesRead }),
		},
		{
			name: "rlserver_sent_bytes_total", kind: counter,
			help: "Bytes sent to callers.",
			read: scalar(func(r *reading) uint64 { return r.BytesWritten }),
		},
		{
			name: "rlserver_keys", kind: gauge,
			// That includes the buckets of policies, and full ones that are not yet deleted.
			help: "Buckets that this node stores.",
			read: scalar(func(r *reading) int64 { return r.Keys }),
		},
		{
			name: "rlserver_specs", kind: gauge,
			help: "Different combinations of algorithm, limit, window and burst among this node's buckets.",
			read: scalar(func(r *reading) int64 { return r.Specs }),
		},
		{
			name: "rlserver_slots_owned", kind: gauge,
			help: "How many of the 16,384 slots this node owns.",
			read: scalar(func(r *reading) int64 { return r.SlotsOwned }),
		},
		{
			name: "rlserver_memory_bytes", kind: gauge,
			help: "Memory that the buckets take, which --max-memory limits.",
			read: scalar(func(r *reading) int64 { return r.MemoryBuckets }),
		},
		{
			name: "rlserver_memory_limit_bytes", kind: gauge,
			help: "Value of --max-memory.",
			read: scalar(func(r *reading) int64 { return r.MemoryLimit }),
		},
		{
			name: "rlserver_evictions_total", kind: counter,
			help: "Buckets deleted because memory was full.",
			labels: []label{{"kind", "one of:" +
				"\n`full`: the bucket had all its units, so nothing was lost." +
				"\n`used`: the bucket had a count, which is now lost." +
				"\n`copy`: the bucket was a replica."}},
			read: func(r *reading, yield func(float64, ...string)) {
				yield(float64(r.EvictedFull), "full")
				yield(float64(r.EvictedNotFull), "used")
				yield(float64(r.EvictedCopies), "copy")
			},
		},
		{
			name: "rlserver_customer_evictions_total", kind: counter,
			// They are among the evictions of the kind used.
			help: "Evictions that erased a customer's count in a quota.",
			read: scalar(func(r *reading) uint64 { return r.EvictedCustomers }),
		},
		{
			name: "rlserver_no_room_total", kind: counter,
			help: "Times that a check could not be counted, because memory was full even after evictions.",
			read: scalar(func(r *reading) uint64 { return r.NoRoom }),
		},
		{
			name: "rlserver_swept_total", kind: counter,
			help: "Buckets deleted because their count was zero and they were idle for --sweep-idle.",
			read: scalar(func(r *reading) uint64 { return r.Swept }),
		},
		{
			name: "rlserver_sweeps_total", kind: counter,
			help: "Times that this node searched for unused buckets to delete.",
			read: scalar(func(r *reading) uint64 { return r.Sweeps }),
		},
		{
			name: "rlserver_conversions_total", kind: counter,
			help: "Times that a bucket's algorithm, limit, window or burst changed. This happens when you change " +
				"a limit, or when callers send different limits for one key.",
			read: scalar(func(r *reading) uint64 { return r.Conversions }),
		},
		{
			name: "rlserver_policies", kind: gauge,
			help: "Policies known to this node.",
			read: scalar(func(r *reading) int64 { return r.policies }),
		},
		{
			name: "rlserver_client_records", kind: gauge,
			help: "Client records known to this node.",
			read: scalar(func(r *reading) int64 { return r.records }),
		},
		{
			name: "rlserver_policy_decisions_total", kind: counter,
			help:   "Decisions of all policies. A request to which two policies apply counts twice.",
			labels: []label{{"outcome", "`allowed`, `denied` or `exempt` (an exemption matched)"}},
			read: func(r *reading, yield func(float64, ...string)) {
				byOutcome(func(c *PolicyCount) (all, denied uint64) { return c.Decisions, c.Denied })(r, yield)
				yield(float64(r.Policies.Exempted), "exempt")
			},
		},
		{
			name: "rlserver_policy_shadow_decisions_total", kind: counter, labels: outcome,
			help: "Decisions that shadow policies would have made.",
			read: byOutcome(func(c *PolicyCount) (all, denied uint64) { return c.Shadowed, c.ShadowDenied }),
		},
		{
			name: "rlserver_policy_answers_total", kind: counter,
			help: "Decisions of each policy.",
			labels: []label{
				{"policy", fmt.Sprintf("the policy's name. A policy appears once it has decided a request, "+
					"unless it names a single client. Only the first %d policies in alphabetical order appear", maxLabelled)},
				{"answer", "`allowed`, `denied` or `exempt` (an exemption matched). A " +
					"shadow policy reports `shadow_allowed` or `shadow_denied`"},
			},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, c := range r.byPolicy {
					yield(float64(c.Decisions-min(c.Decisions, c.Denied)), c.Name, "allowed")
					yield(float64(c.Denied), c.Name, "denied")
					yield(float64(c.Shadowed-min(c.Shadowed, c.ShadowDenied)), c.Name, "shadow_allowed")
					yield(float64(c.ShadowDenied), c.Name, "shadow_denied")
					if c.Exempted > 0 {
						yield(float64(c.Exempted), c.Name, "exempt")
					}
				}
			},
		},
		{
			name: "rlserver_policy_fallbacks_total", kind: counter,
			help:   "Requests that got the fallback, counted for each policy.",
			labels: []label{{"policy", "the same as in rlserver_policy_answers_total"}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, c := range r.byPolicy {
					yield(float64(c.Fallbacks), c.Name)
				}
			},
		},
		{
			name: "rlserver_cluster_members", kind: gauge,
			help: "Nodes in the cluster, or 0 before this node joins.",
			read: scalar(func(r *reading) int64 { all, _ := r.Cluster.CountMembers(false); return all }),
		},
		{
			name: "rlserver_cluster_members_alive", kind: gauge,
			help: "Nodes that this node can reach, including itself.",
			read: scalar(func(r *reading) int64 { _, alive := r.Cluster.CountMembers(false); return alive }),
		},
		{
			name: "rlserver_cluster_voters", kind: gauge,
			help: "Voters in the cluster.",
			read: scalar(func(r *reading) int64 { all, _ := r.Cluster.CountMembers(true); return all }),
		},
		{
			name: "rlserver_cluster_voters_alive", kind: gauge,
			help: "Voters that this node can reach.",
			read: scalar(func(r *reading) int64 { _, alive := r.Cluster.CountMembers(true); return alive }),
		},
		{
			name: "rlserver_cluster_has_leader", kind: gauge,
			help: "1 if this node knows a leader. Without a leader, you cannot change policies, or add or " +
				"remove nodes.",
			read: boolean(func(r *reading) bool { return r.Cluster.Leader != "" }),
		},
		{
			name: "rlserver_cluster_is_leader", kind: gauge,
			help: "1 if this node is the leader.",
			read: boolean(func(r *reading) bool { return r.Cluster.Leads }),
		},
		{
			name: "rlserver_lease_margin_seconds", kind: gauge,
			help: "How close this node came to losing its permission to decide requests. That permission, the " +
				"lease, expires unless the voters renew it. The metric is the shortest time that the lease had " +
				"left. It covers the last 10 to 20 seconds. If the cluster has just one voter, that node omits " +
				"the metric.",
			read: func(r *reading, yield func(float64, ...string)) {
				if m := r.Cluster.self(); m != nil && m.Lease.Known && !m.Lease.Sole && m.Lease.Least >= 0 {
					yield(m.Lease.Least)
				}
			},
		},
		{
			name: "rlserver_lease_lapses_total", kind: counter,
			help: "Times that this node's permission to decide requests (its lease) expired before the voters " +
				"renewed it.",
			read: scalar(func(r *reading) uint64 { return r.Cluster.Lapses }),
		},
		{
			name: "rlserver_clock_drift_ratio", kind: gauge,
			help: "The largest measured difference in speed between this node's clock and another node's. Up to 0.01 " +
				"(1%) is safe.",
			read: func(r *reading, yield func(float64, ...string)) { yield(r.Cluster.Drift) },
		},
		{
			name: "rlserver_slots_to_move", kind: gauge,
			help: "Slots that wait to move to another node.",
			read: scalar(func(r *reading) (n int64) {
				for _, m := range r.Cluster.Moves {
					n += m.Slots
				}
				return n
			}),
		},
		{
			name: "rlserver_slots_unowned", kind: gauge,
			help: "Slots without an owner. Requests for their buckets get the fallback.",
			read: scalar(func(r *reading) int64 { return r.Cluster.unownedSlots() }),
		},
		{
			name: "rlserver_raft_applied_index", kind: gauge,
			help: "Sequence number of the latest cluster-wide change that this node has applied.",
			read: scalar(func(r *reading) uint64 { return r.Cluster.Applied }),
		},
		{
			name: "rlserver_handover_duration_seconds", kind: histogram,
			help:  "How long requests had to wait while their slots moved to another node.",
			times: func(r *reading) *Histogram { return &r.Handovers.Waited },
		},
		{
			name: "rlserver_handover_slots_total", kind: counter,
			help: "Slots that this node has moved to other nodes.",
			read: scalar(func(r *reading) uint64 { return r.Handovers.Slots }),
		},
		{
			name: "rlserver_handover_failures_total", kind: counter,
			help: "Failed attempts to move slots. The cluster retries them.",
			read: scalar(func(r *reading) uint64 { return r.Handovers.Failed }),
		},
		{
			name: "rlserver_unfit", kind: gauge,
			// Findings that are only notes are left out.
			help:   "1 while this node sees a health problem in a node or gateway.",
			labels: []label{{"node", selfEvident}, {"cause", "the problem, such as `slow_disk`"}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, v := range r.Cluster.Verdicts {
					if !v.Note {
						yield(1, v.Node, string(v.Cause))
					}
				}
			},
		},
		{
			name: "rlserver_member_late", kind: gauge,
			help: "1 for each node whose replies to this node are repeatedly late or missing. Requests for that " +
				"node's buckets get the fallback.",
			labels: []label{{"node", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, m := range r.Cluster.Members {
					if m.Late {
						yield(1, m.Name)
					}
				}
			},
		},
		{
			name: "rlserver_member_auto_drained", kind: gauge,
			help:   "1 for a node whose slots the leader has moved away because the node was slow.",
			labels: []label{{"node", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, m := range r.Cluster.Members {
					if m.Slow {
						yield(1, m.Name)
					}
				}
			},
		},
		{
			name: "rlserver_cluster_state_conflicts", kind: gauge,
			help: "Nodes whose policies, records or slot owners differ from this node's. The value is always 0 " +
				"on a node that agrees with the majority.",
			read: scalar(func(r *reading) int64 { return int64(len(r.Cluster.Difference.From)) }),
		},
		{
			name: "rlserver_replica_lag_seconds", kind: gauge,
			help: "How far the replicas on another node lag behind this node's buckets, usually under 0.1 " +
				"seconds. If this node fails, the counts of that time are missing.",
			labels: []label{{"node", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, f := range r.Cluster.Followers {
					yield(f.Lag, f.Node)
				}
			},
		},
		{
			name: "rlserver_replica_sent_bytes_total", kind: counter,
			help: "Bytes that this node has sent to update its replicas.",
			read: scalar(func(r *reading) uint64 { return r.Cluster.Sent }),
		},
		{
			name: "rlserver_slots_without_replica", kind: gauge,
			help: "This node's slots that have no replica. If this node fails, the counts in these slots are missing " +
				"until the node returns.",
			read: scalar(func(r *reading) int64 { return r.Cluster.Unfollowed }),
		},
		{
			name: "rlserver_slots_taken_over_total", kind: counter,
			help: "Slots that this node took over from failed nodes.",
			labels: []label{{"counts", "`replica` if a replica supplied the slot's buckets, and `lost` if there " +
				"was no replica"}},
			read: func(r *reading, yield func(float64, ...string)) {
				yield(float64(r.Cluster.Forgotten), "lost")
				yield(float64(r.Cluster.TakenOver), "replica")
			},
		},
		{
			name: "rlserver_lost_units_total", kind: counter,
			help: "An estimate of the units that failed nodes had charged, but not yet copied to their replicas. " +
				"Clients can exceed their limits by this much, unless the failed node returns with its counts.",
			read: scalar(func(r *reading) uint64 { return r.Cluster.LostUnits }),
		},
		{
			name: "rlserver_slots_awaiting_counts", kind: gauge,
			help: "Slots whose counts are incomplete until a failed node returns.",
			labels: []label{
				{"node", "the failed node"},
				{"counts", "`all` if the slot's counts are missing entirely, or `last` if they lack only the " +
					"last requests before the failure"},
			},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, a := range r.Cluster.Risks.Awaited {
					yield(float64(a.All), a.Node, "all")
					yield(float64(a.Last), a.Node, "last")
				}
			},
		},
		{
			name: "rlserver_slots_given_up_total", kind: counter,
			help: "Slots whose counts were permanently lost, since the cluster was created.",
			read: scalar(func(r *reading) uint64 { return r.Cluster.Risks.GivenUp }),
		},
		{
			name: "rlserver_zone_slots_with_both_copies", kind: gauge,
			help:   "Slots whose owner and replica are both in `zone` (see --failure-zone).",
			labels: []label{{"zone", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, z := range r.Cluster.Risks.Zones {
					yield(float64(z.BothCopies), z.Name)
				}
			},
		},
		{
			name: "rlserver_zone_holds_majority", kind: gauge,
			help:   "1 if losing all nodes in `zone` (see --failure-zone) would leave no majority of voters.",
			labels: []label{{"zone", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				for _, z := range r.Cluster.Risks.Zones {
					yield(float64(oneIf(z.Majority)), z.Name)
				}
			},
		},
		{
			name: "rlserver_replica_keys", kind: gauge,
			help: "Buckets that this node stores as replicas. Their memory is part of rlserver_memory_bytes.",
			read: scalar(func(r *reading) int64 { return r.Cluster.Copies }),
		},
		{
			name: "rlserver_last_backup_timestamp_seconds", kind: gauge,
			help: "Unix time of the last complete backup requested from this node, or 0. For the cluster's last " +
				"backup, take the maximum over all nodes.",
			labels: []label{{"cluster_id", selfEvident}},
			read: func(r *reading, yield func(float64, ...string)) {
				if r.Cluster.ID != "" && r.Cluster.Mode != "gateway" {
					yield(float64(r.lastBackup), r.Cluster.ID)
				}
			},
		},
		{
			name: "rlserver_disk_loading", kind: gauge,
			help: "1 while the node loads its buckets at startup.",
			read: boolean(func(r *reading) bool { return r.Disk.Loading }),
		},
		{
			name: "rlserver_disk_stopped", kind: gauge,
			help: "1 while the node decides requests without saving its buckets. The command INFO persistence " +
				"shows the details.",
			read: boolean(func(r *reading) bool { return r.Disk.Stopped }),
		},
		{
			name: "rlserver_disk_written_buckets_total", kind: counter,
			// Only writes to the journal count, here and in the next metric.
			// A busy bucket is written once a second, or up to 20 times a second with --sync always.
			help: "Changed buckets that the node wrote to disk.",
			read: scalar(func(r *reading) uint64 { return r.Disk.WrittenBuckets }),
		},
		{
			name: "rlserver_disk_written_bytes_total", kind: counter,
			help: "Bytes that the node wrote to disk for changed buckets.",
			read: scalar(func(r *reading) uint64 { return r.Disk.WrittenBytes }),
		},
		{
			name: "rlserver_disk_syncs_total", kind: counter,
			help: "Times that the node flushed its writes to disk.",
			read: scalar(func(r *reading) uint64 { return r.Disk.Syncs }),
		},
		{
			name: "rlserver_disk_saves_total", kind: counter,
			// It does so after startup, to shorten the journal, and for RL.SAVE.
			help: "Times that the node saved all its buckets at once.",
			read: scalar(func(r *reading) uint64 { return r.Disk.Saves }),
		},
		{
			name: "rlserver_disk_failures_total", kind: counter,
			help: "Failed attempts to write buckets to disk. The node retries every 10 seconds.",
			read: scalar(func(r *reading) uint64 { return r.Disk.Failures }),
		},
		{
			name: "rlserver_disk_damaged_total", kind: counter,
			// A file's half-written end does not count.
			help: "Damaged parts of data files that the node found at startup. The buckets in these parts are lost.",
			read: scalar(func(r *reading) uint64 { return r.Disk.Damaged }),
		},
		{
			name: "rlserver_http_refused_total", kind: counter,
			labels: []label{{"reason", "one of:" +
				"\n`host`: --admin-host does not list the request's host name." +
				"\n`origin`: a browser sent the request from another site's page." +
				"\n`auth`: a login or permission was missing."}},
			help: "Requests that the admin port refused.",
			read: byName(func(r *reading) []Count { return r.refused }),
		},
	}
}
