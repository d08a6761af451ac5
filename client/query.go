package client

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// The query of a URI is no part of a decisionKey, so a visitor gets no entry in a cache and no local
// bucket by inventing one. This file tells when it matters all the same.
//
// In an outage, the Local fallback counts by the client in place of query.NAME and path.N. A limit with a condition
// on the query applies only if the client knows no other policy for the request, even if it has ONERROR closed. It
// then applies to the clients that got it on that path, whenever they send any query. A block that denied a
// client's last request for a path holds for that path with any query.

// The beginnings of the names whose values the server takes from a URI.
const (
	queryPrefix = "query."
	pathPrefix  = "path."
)

// derives reports whether the server needs no attribute of q to find a value for a name in PER.
func (q *decisionKey) derives(name string) bool {
	if number, found := strings.CutPrefix(name, pathPrefix); found {
		return strings.Trim(number, "0123456789") == ""
	}
	return q.loose && strings.HasPrefix(name, queryPrefix)
}

// selectedByQuery reports whether the policy, which has decided q, may not match q with another query.
func (r *cachedPolicy) selectedByQuery(q *decisionKey) bool {
	return q.loose && slices.ContainsFunc(r.conditions, func(c condition) bool {
		if !strings.HasPrefix(c.name, queryPrefix) {
			return false
		}
		_, sent := q.value(c.name)
		return !sent
	})
}

// deniesAnyQuery reports whether a denial of q certainly holds for other queries too. That of a policy
// with COST may not, because a query can raise the price.
func (r *policyCache) deniesAnyQuery(q *decisionKey, denied *Decision) bool {
	policy := r.version(policyVersion{denied.Policy, denied.Version})
	if policy == nil || policy.cost != "" {
		return false
	}
	return !policy.readsQuery(q)
}

// readsQuery reports whether the query of q can choose the policy, its bucket or a contender for that.
func (r *cachedPolicy) readsQuery(q *decisionKey) bool {
	return r.selectedByQuery(q) || strings.Contains(r.per, queryPrefix) || strings.Contains(r.fair, queryPrefix)
}

// recordSelected remembers a policy that the query of q has selected. It is kept apart, because a
// visitor must not be able to choose the policy that a fallback applies.
func (r *policyCache) recordSelected(q *decisionKey, policy *cachedPolicy, now time.Duration) {
	keyless := q.withoutAPIKey()
	for key := range keyless.filedUnder {
		recordUnder(r.selected, &key, policy, now)
	}
}

// findSelected returns the policy of recordSelected, or an empty one.
func (r *policyCache) findSelected(q *decisionKey, now time.Duration) *cachedPolicy {
	keyless := q.withoutAPIKey()
	return cmp.Or(findMatch(r.selected, &keyless, now), &cachedPolicy{})
}
