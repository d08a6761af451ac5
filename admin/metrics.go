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

// This file defines every metric, for both /metrics and docs/reference/metrics.md.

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

// metricSection is a part of the page, and the function that defines its metrics.
type metricSection struct {
	title  string
	define func(*metricTable, *reading)
}

func metricSections() []metricSection {
	return []metricSection{
		{"Decisions", decisionMetrics},
		{"Commands and replies", commandMetrics},
		{"Connections", connectionMetrics},
		{"Buckets and memory", bucketMetrics},
		{"Policies", policyMetrics},
		{"Cluster", clusterMetrics},
		{"Disk", diskMetrics},
		{"Other metrics", otherMetrics},
	}
}

// metrics returns all rlserver_* metrics with the values in r. Only their series depend on r.
func metrics(r *reading) (t metricTable) {
	for _, section := range metricSections() {
		section.define(&t, r)
	}
	return t
}

func decisionMetrics(t *metricTable, r *reading) {
	m := t.family("rlserver_build_info",
		"Always 1. The labels name the releases of rlserver and Go.",
		label{"version", selfEvident}, label{"go_version", selfEvident})
	m.add(1, r.Version, runtime.Version())

	t.single("rlserver_ready", oneIf(r.ready),
		"1 if the health check /readyz succeeds.")

	m = t.family("rlserver_decisions_total",
		"Requests allowed or denied, on all ports. Checks that only read a bucket (option PEEK) are "+
			"left out.",
		label{"algorithm", "the limit's algorithm. Blocks and exemptions have no algorithm, and are counted " +
			"under `token-bucket`"},
		label{"outcome", "`allowed` or `denied`"})
	for _, a := range limit.AllAlgorithms() {
		m.add(r.Decisions[a].Allowed, a.String(), "allowed")
		m.add(r.Decisions[a].Denied, a.String(), "denied")
	}

	t.histogram("rlserver_decision_duration_seconds", &r.Latency,
		"Time from reading a request until its reply is ready. If a caller pipelines several requests, "+
			"each is recorded with the time of the whole batch.")
	t.single("rlserver_decisions_replaced_total", r.Replaced,
		"Requests that got a fallback or an error, although the bucket's owner may have charged them. "+
			"This happens if the owner changes, or does not reply in time.")
	t.single("rlserver_remembered_denials_total", r.Remembered,
		"Requests that this node denied without asking the bucket's owner, because it remembered a "+
			"recent denial for that bucket.")

	m = t.family("rlserver_fallbacks_total",
		"Requests that got the fallback because the bucket's owner did not answer.",
		label{"answer", "`open` (allow), `closed` (deny), `local` (allow a part of the limit) or `error`"})
	m.addCounts(r.Fallbacks)

	m = t.family("rlserver_fallback_units_total",
		"Units that the fallback allowed while a bucket's owner did not answer. The node asks the "+
			"owner to charge them later.",
		label{"outcome", "one of:" +
			"\n`charged`: the owner charged them." +
			"\n`dropped`: they were never charged, because memory was full or this node stopped." +
			"\n`reserved`: they belong to a reservation, and are charged when the caller settles it." +
			"\n`unknown`: the owner did not confirm." +
			"\n`waived`: they are no longer owed, because the bucket has refilled or was reset, or because they are retries with ONCE."})
	m.addCounts(r.FallbackUnits)

	m = t.family("rlserver_give_back_units_total",
		"Units that this node tried to give back for denied requests. That is due if a bucket's owner has charged a "+
			"request, and another policy or the fallback then denies it.",
		label{"outcome", "one of:" +
			"\n`returned`: the owner has undone the charge." +
			"\n`expired`: the units stay charged, but the bucket is about to refill." +
			"\n`lost`: the units stay charged, because the owner does not know the charge or could not be reached." +
			"\n`unknown`: the bucket's owner did not reply."})
	m.addCounts(r.GiveBackUnits)

	t.single("rlserver_lost_give_backs_total", r.LostGiveBacks,
		"Give-backs for denied requests that the bucket's owner did not confirm. These requests may still "+
			"be in the client's count.")

	// Units that are neither used nor returned are in stock, or stay charged.
	m = t.family("rlserver_stock_units_total",
		"Prefetched units. For a policy with PREFETCH, a node fetches a batch of units from the "+
			"bucket's owner, and spends them without asking again.",
		label{"event", "`prefetched` (taken), `used` or `returned` (given back)"})
	m.addCounts(r.StockUnits)

	t.single("rlserver_keys_too_long_total", r.KeysTooLong,
		"Requests that got an error because a key or client name exceeded --max-key.")
	t.single("rlserver_logs_too_large_total", r.LogsTooLarge,
		"Requests that got an error because their limit exceeded --max-log, the maximum for the "+
			"algorithm sliding-log.")
}

func commandMetrics(t *metricTable, r *reading) {
	command := label{"command", selfEvident} // a subcommand is written as in client|list
	m := t.family("rlserver_commands_total",
		"Commands that this node has run.",
		command)
	for _, c := range r.Commands {
		m.add(c.Calls, c.Name)
	}

	m = t.family("rlserver_commands_rejected_total",
		"Commands refused for a wrong number of arguments or a missing permission.",
		command)
	for _, c := range r.Commands {
		m.add(c.Rejected, c.Name)
	}

	m = t.family("rlserver_commands_failed_total",
		"Commands that ran and returned an error.",
		command)
	for _, c := range r.Commands {
		m.add(c.Failed, c.Name)
	}

	m = t.family("rlserver_errors_total",
		"Error replies on the Redis port.",
		label{"code", "the error's first word, such as `ERR`"})
	m.addCounts(r.Errors)

	m = t.family("rlserver_replies_total",
		"Replies on the HTTP and gRPC ports.",
		label{"route", "`allow`, `check`, `refund` or `usage` for the JSON API. For Envoy, it is " +
			"`envoy-json`, `envoy-grpc` or `ext-authz`. Checks from other proxies have the route " +
			"`forward-auth`, and all remaining requests have `other`"},
		label{"status", "the HTTP status, or its equivalent for gRPC. A denial has status 200 in the JSON " +
			"API, and 429 or 403 in forward-auth"})
	for _, c := range r.Proxies.Replies {
		m.add(c.N, c.Route, strconv.Itoa(c.Status))
	}

	m = t.family("rlserver_abandoned_requests_total",
		"Checks whose caller stopped waiting for the reply. A proxy then usually passes the "+
			"visitor's request.",
		label{"door", "`http-addr` for the HTTP port, or `grpc-addr` for the gRPC port"})
	m.addCounts(r.Proxies.Abandoned)

	m = t.family("rlserver_envoy_answers_total",
		"Decisions for Envoy's rate limit filter. Each descriptor counts once. If your policies also "+
			"decide the request, it counts once more.",
		label{"domain", "the domain's name, or empty for an unknown domain"},
		// The rules in use are sorted by domain and name, and the first ones appear.
		label{"rule", fmt.Sprintf("the name of the limit that matched in the domain's file. A limit without a "+
			"name is shown by its descriptors, such as `plan=free,user`. For a decision of your "+
			"policies, the label is `(policies)`. At most %d rules appear", maxLabelled)},
		label{"answer", "one of:" +
			"\n`allowed`, `denied`: the rule's decision." +
			"\n`shadow_allowed`, `shadow_denied`: what a rule with `shadow_mode` would have decided." +
			"\n`replaced`: another matching rule lists this one under `replaces`." +
			"\n`unmatched`: no rule matched."})
	for _, c := range labelledRules(r.Proxies.Envoy) {
		m.add(c.N, c.Domain, c.Rule, c.Answer)
	}
}

func connectionMetrics(t *metricTable, r *reading) {
	t.single("rlserver_connections", r.Clients,
		"Open connections on the Redis, HTTP and gRPC ports.")
	t.single("rlserver_connections_max", r.MaxClients,
		"Value of --max-clients.")
	t.single("rlserver_connections_accepted_total", r.Accepted,
		"Connections that this node has accepted.")

	m := t.family("rlserver_connections_refused_total",
		"Connections that this node has refused.",
		label{"reason", "`clients` (--max-clients was reached), `per_addr` (--max-clients-per-addr was " +
			"reached) or `shutdown`"})
	m.addCounts(r.Refused)

	m = t.family("rlserver_connections_closed_total",
		"Connections that have ended.",
		label{"reason", "the cause, such as `peer` (the caller disconnected) or `idle`. " +
			"Connections of the HTTP and gRPC ports show no cause, and are counted under `http` and `grpc`"})
	m.addCounts(r.Closed)

	t.single("rlserver_accept_errors_total", r.AcceptErrors,
		"Connections that the node could not accept, usually for lack of file descriptors.")
	t.single("rlserver_panics_total", r.Panics,
		"Commands that crashed on a bug. The log has the stack trace.")

	m = t.family("rlserver_auth_failures_total",
		"Failed logins. The log shows the user and the caller's address.",
		label{"door", "`redis` for the Redis port, `http-addr` for the HTTP port, or `grpc-addr` for the " +
			"gRPC port. For the admin port, it is `http`"})
	m.add(r.AuthFailures, "redis")
	m.add(r.authFailures, "http")
	for _, c := range r.Proxies.AuthFailures {
		m.add(c.N, c.Name)
	}

	m = t.family("rlserver_tls_handshake_failures_total",
		"TLS handshakes that failed or timed out. The log says why.",
		label{"door", "the port, as for failed logins"})
	m.addCounts(r.HandshakeFailures)

	// A failed reload leaves the value unchanged.
	m = t.family("rlserver_certificate_not_after_seconds",
		"Unix time when this node's loaded certificate expires.",
		label{"shown_to", "`clients` for --tls-cert, and `nodes` for --bus-cert"})
	m.addCounts(r.CertificatesEnd)

	t.single("rlserver_received_bytes_total", r.BytesRead,
		"Bytes received from callers.")
	t.single("rlserver_sent_bytes_total", r.BytesWritten,
		"Bytes sent to callers.")
}

func bucketMetrics(t *metricTable, r *reading) {
	// That includes the buckets of policies, and full ones that are not yet deleted.
	t.single("rlserver_keys", r.Keys,
		"Buckets that this node stores.")
	t.single("rlserver_specs", r.Specs,
		"Different combinations of algorithm, limit, window and burst among this node's buckets.")
	t.single("rlserver_slots_owned", r.SlotsOwned,
		"How many of the 16,384 slots this node owns.")
	t.single("rlserver_memory_bytes", r.MemoryBuckets,
		"Memory that the buckets take, which --max-memory limits.")
	t.single("rlserver_memory_limit_bytes", r.MemoryLimit,
		"Value of --max-memory.")

	m := t.family("rlserver_evictions_total",
		"Buckets deleted because memory was full.",
		label{"kind", "one of:" +
			"\n`full`: the bucket had all its units, so nothing was lost." +
			"\n`used`: the bucket had a count, which is now lost." +
			"\n`copy`: the bucket was a replica."})
	m.add(r.EvictedFull, "full")
	m.add(r.EvictedNotFull, "used")
	m.add(r.EvictedCopies, "copy")

	// They are among the evictions of the kind used.
	t.single("rlserver_customer_evictions_total", r.EvictedCustomers,
		"Evictions that erased a customer's count in a quota.")
	t.single("rlserver_no_room_total", r.NoRoom,
		"Times that a check could not be counted, because memory was full even after evictions.")
	t.single("rlserver_swept_total", r.Swept,
		"Buckets deleted because their count was zero and they were idle for --sweep-idle.")
	t.single("rlserver_sweeps_total", r.Sweeps,
		"Times that this node searched for unused buckets to delete.")
	t.single("rlserver_conversions_total", r.Conversions,
		"Times that a bucket's algorithm, limit, window or burst changed. This happens when you change "+
			"a limit, or when callers send different limits for one key.")
}

func policyMetrics(t *metricTable, r *reading) {
	t.single("rlserver_policies", r.policies,
		"Policies known to this node.")
	t.single("rlserver_client_records", r.records,
		"Client records known to this node.")

	m := t.family("rlserver_policy_decisions_total",
		"Decisions of all policies. A request to which two policies apply counts twice.",
		label{"outcome", "`allowed`, `denied` or `exempt` (an exemption matched)"})
	m.addOutcomes(r.Policies.Decisions, r.Policies.Denied)
	m.add(r.Policies.Exempted, "exempt")

	m = t.family("rlserver_policy_shadow_decisions_total",
		"Decisions that shadow policies would have made.",
		label{"outcome", "`allowed` or `denied`"})
	m.addOutcomes(r.Policies.Shadowed, r.Policies.ShadowDenied)

	m = t.family("rlserver_policy_answers_total",
		"Decisions of each policy.",
		label{"policy", fmt.Sprintf("the policy's name. A policy appears once it has decided a request, "+
			"unless it names a single client. Only the first %d policies in alphabetical order appear", maxLabelled)},
		label{"answer", "`allowed`, `denied` or `exempt` (an exemption matched). A " +
			"shadow policy reports `shadow_allowed` or `shadow_denied`"})
	for _, c := range r.byPolicy {
		m.add(c.Decisions-min(c.Decisions, c.Denied), c.Name, "allowed")
		m.add(c.Denied, c.Name, "denied")
		m.add(c.Shadowed-min(c.Shadowed, c.ShadowDenied), c.Name, "shadow_allowed")
		m.add(c.ShadowDenied, c.Name, "shadow_denied")
		if c.Exempted > 0 {
			m.add(c.Exempted, c.Name, "exempt")
		}
	}

	m = t.family("rlserver_policy_fallbacks_total",
		"Requests that got the fallback, counted for each policy.",
		label{"policy", "the same as in rlserver_policy_answers_total"})
	for _, c := range r.byPolicy {
		m.add(c.Fallbacks, c.Name)
	}
}

func clusterMetrics(t *metricTable, r *reading) {
	members, membersAlive := r.Cluster.CountMembers(false)
	voters, votersAlive := r.Cluster.CountMembers(true)
	t.single("rlserver_cluster_members", members,
		"Nodes in the cluster, or 0 before this node joins.")
	t.single("rlserver_cluster_members_alive", membersAlive,
		"Nodes that this node can reach, including itself.")
	t.single("rlserver_cluster_voters", voters,
		"Voters in the cluster.")
	t.single("rlserver_cluster_voters_alive", votersAlive,
		"Voters that this node can reach.")
	t.single("rlserver_cluster_has_leader", oneIf(r.Cluster.Leader != ""),
		"1 if this node knows a leader. Without a leader, you cannot change policies, or add or "+
			"remove nodes.")
	t.single("rlserver_cluster_is_leader", oneIf(r.Cluster.Leads),
		"1 if this node is the leader.")

	m := t.family("rlserver_lease_margin_seconds",
		"How close this node came to losing its permission to decide requests. That permission, the "+
			"lease, expires unless the voters renew it. The metric is the shortest time that the lease had "+
			"left. It covers the last 10 to 20 seconds. If the cluster has just one voter, that node omits "+
			"the metric.")
	if self := r.Cluster.self(); self != nil && self.Lease.Known && !self.Lease.Sole && self.Lease.Least >= 0 {
		m.add(self.Lease.Least)
	}

	t.single("rlserver_lease_lapses_total", r.Cluster.Lapses,
		"Times that this node's permission to decide requests (its lease) expired before the voters "+
			"renewed it.")
	t.single("rlserver_clock_drift_ratio", r.Cluster.Drift,
		"The largest measured difference in speed between this node's clock and another node's. Up to 0.01 "+
			"(1%) is safe.")
	var toMove int64
	for _, move := range r.Cluster.Moves {
		toMove += move.Slots
	}
	t.single("rlserver_slots_to_move", toMove,
		"Slots that wait to move to another node.")
	t.single("rlserver_slots_unowned", r.Cluster.unownedSlots(),
		"Slots without an owner. Requests for their buckets get the fallback.")
	t.single("rlserver_raft_applied_index", r.Cluster.Applied,
		"Sequence number of the latest cluster-wide change that this node has applied.")
	t.histogram("rlserver_handover_duration_seconds", &r.Handovers.Waited,
		"How long requests had to wait while their slots moved to another node.")
	t.single("rlserver_handover_slots_total", r.Handovers.Slots,
		"Slots that this node has moved to other nodes.")
	t.single("rlserver_handover_failures_total", r.Handovers.Failed,
		"Failed attempts to move slots. The cluster retries them.")

	// Findings that are only notes are left out.
	m = t.family("rlserver_unfit",
		"1 while this node sees a health problem in a node or gateway.",
		label{"node", selfEvident}, label{"cause", "the problem, such as `slow_disk`"})
	for _, v := range r.Cluster.Verdicts {
		if !v.Note {
			m.add(1, v.Node, string(v.Cause))
		}
	}

	m = t.family("rlserver_member_late",
		"1 for each node whose replies to this node are repeatedly late or missing. Requests for that "+
			"node's buckets get the fallback.",
		label{"node", selfEvident})
	for _, member := range r.Cluster.Members {
		if member.Late {
			m.add(1, member.Name)
		}
	}

	m = t.family("rlserver_member_auto_drained",
		"1 for a node whose slots the leader has moved away because the node was slow.",
		label{"node", selfEvident})
	for _, member := range r.Cluster.Members {
		if member.Slow {
			m.add(1, member.Name)
		}
	}

	t.single("rlserver_cluster_state_conflicts", len(r.Cluster.Difference.From),
		"Nodes whose policies, records or slot owners differ from this node's. The value is always 0 "+
			"on a node that agrees with the majority.")

	m = t.family("rlserver_replica_lag_seconds",
		"How far the replicas on another node lag behind this node's buckets, usually under 0.1 "+
			"seconds. If this node fails, the counts of that time are missing.",
		label{"node", selfEvident})
	for _, f := range r.Cluster.Followers {
		m.add(f.Lag, f.Node)
	}

	t.single("rlserver_replica_sent_bytes_total", r.Cluster.Sent,
		"Bytes that this node has sent to update its replicas.")
	t.single("rlserver_slots_without_replica", r.Cluster.Unfollowed,
		"This node's slots that have no replica. If this node fails, the counts in these slots are missing "+
			"until the node returns.")

	m = t.family("rlserver_slots_taken_over_total",
		"Slots that this node took over from failed nodes.",
		label{"counts", "`replica` if a replica supplied the slot's buckets, and `lost` if there " +
			"was no replica"})
	m.add(r.Cluster.Forgotten, "lost")
	m.add(r.Cluster.TakenOver, "replica")

	t.single("rlserver_lost_units_total", r.Cluster.LostUnits,
		"An estimate of the units that failed nodes had charged, but not yet copied to their replicas. "+
			"Clients can exceed their limits by this much, unless the failed node returns with its counts.")

	m = t.family("rlserver_slots_awaiting_counts",
		"Slots whose counts are incomplete until a failed node returns.",
		label{"node", "the failed node"},
		label{"counts", "`all` if the slot's counts are missing entirely, or `last` if they lack only the " +
			"last requests before the failure"})
	for _, a := range r.Cluster.Risks.Awaited {
		m.add(a.All, a.Node, "all")
		m.add(a.Last, a.Node, "last")
	}

	t.single("rlserver_slots_given_up_total", r.Cluster.Risks.GivenUp,
		"Slots whose counts were permanently lost, since the cluster was created.")

	m = t.family("rlserver_zone_slots_with_both_copies",
		"Slots whose owner and replica are both in `zone` (see --failure-zone).",
		label{"zone", selfEvident})
	for _, z := range r.Cluster.Risks.Zones {
		m.add(z.BothCopies, z.Name)
	}

	m = t.family("rlserver_zone_holds_majority",
		"1 if losing all nodes in `zone` (see --failure-zone) would leave no majority of voters.",
		label{"zone", selfEvident})
	for _, z := range r.Cluster.Risks.Zones {
		m.add(oneIf(z.Majority), z.Name)
	}

	t.single("rlserver_replica_keys", r.Cluster.Copies,
		"Buckets that this node stores as replicas. Their memory is part of rlserver_memory_bytes.")

	m = t.family("rlserver_last_backup_timestamp_seconds",
		"Unix time of the last complete backup requested from this node, or 0. For the cluster's last "+
			"backup, take the maximum over all nodes.",
		label{"cluster_id", selfEvident})
	if r.Cluster.ID != "" && r.Cluster.Mode != "gateway" {
		m.add(r.lastBackup, r.Cluster.ID)
	}
}

func diskMetrics(t *metricTable, r *reading) {
	t.single("rlserver_disk_loading", oneIf(r.Disk.Loading),
		"1 while the node loads its buckets at startup.")
	t.single("rlserver_disk_stopped", oneIf(r.Disk.Stopped),
		"1 while the node decides requests without saving its buckets. The command INFO persistence "+
			"shows the details.")
	// Only writes to the journal count, here and in the next metric.
	// A busy bucket is written once a second, or up to 20 times a second with --sync always.
	t.single("rlserver_disk_written_buckets_total", r.Disk.WrittenBuckets,
		"Changed buckets that the node wrote to disk.")
	t.single("rlserver_disk_written_bytes_total", r.Disk.WrittenBytes,
		"Bytes that the node wrote to disk for changed buckets.")
	t.single("rlserver_disk_syncs_total", r.Disk.Syncs,
		"Times that the node flushed its writes to disk.")
	// It does so after startup, to shorten the journal, and for RL.SAVE.
	t.single("rlserver_disk_saves_total", r.Disk.Saves,
		"Times that the node saved all its buckets at once.")
	t.single("rlserver_disk_failures_total", r.Disk.Failures,
		"Failed attempts to write buckets to disk. The node retries every 10 seconds.")
	// A file's half-written end does not count.
	t.single("rlserver_disk_damaged_total", r.Disk.Damaged,
		"Damaged parts of data files that the node found at startup. The buckets in these parts are lost.")
}

func otherMetrics(t *metricTable, r *reading) {
	m := t.family("rlserver_http_refused_total",
		"Requests that the admin port refused.",
		label{"reason", "one of:" +
			"\n`host`: --admin-host does not list the request's host name." +
			"\n`origin`: a browser sent the request from another site's page." +
			"\n`auth`: a login or permission was missing."})
	m.addCounts(r.refused)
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
