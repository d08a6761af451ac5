package client

import (
	"slices"
	"strings"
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
	choosesBucket := strings.Contains(policy.per, queryPrefix) || strings.Contains(policy.fair, queryPrefix)
	return !choosesBucket && !policy.selectedByQuery(q)
}
