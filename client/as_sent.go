package client

import (
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// A record can replace a request's tier and attributes, and with an API key also its client. The reply
// does not say so. This file tells whether a policy matches a request as it was sent, without a record.

// condition is a condition of a policy on a value that a record can replace.
type condition struct {
	name   string   // "client", "tier", or that of an attribute
	values []string // nil if there are more than maxKeptValues, so that no request meets the condition
}

// maxKeptValues bounds the memory of a cached policy, and the time to compare it with a request.
const maxKeptValues = 100

func conditionsOf(p *Policy) []condition {
	values := map[string][]string{"client": p.Clients, "tier": p.Tiers}
	for _, attr := range append([]Attr{{"client", p.Client}, {"tier", p.Tier}}, p.Attrs...) {
		if attr.Value != "" && attr.Name != address.Attr && attr.Name != urlpath.HostAttr {
			values[attr.Name] = append(values[attr.Name], attr.Value)
		}
	}
	var conditions []condition
	for name, list := range values {
		if len(list) > maxKeptValues {
			conditions = append(conditions, condition{name: name})
		} else if len(list) > 0 {
			conditions = append(conditions, condition{name, list})
		}
	}
	return conditions
}

// metBy reports whether q as sent certainly meets c, given that the server has found c met. It knows
// only texts, and patterns with one *.
func (c *condition) metBy(q *decisionKey) bool {
	if c.name == "client" && !q.hasAPIKey() {
		return true
	}
	sent, found := q.value(c.name)
	return found && slices.ContainsFunc(c.values, func(value string) bool {
		start, end, isPattern := strings.Cut(value, "*")
		if !isPattern || c.name == "client" || c.name == "tier" {
			return sent == value
		}
		rest, starts := strings.CutPrefix(sent, start)
		return starts && strings.HasSuffix(rest, end)
	})
}

// matchesAsSent reports whether the policy, which has decided q, certainly matches q without a record.
func (r *cachedPolicy) matchesAsSent(q *decisionKey) bool {
	for name := range strings.SplitSeq(r.per, ",") {
		if _, found := q.value(q.counted(name)); !found && !q.derives(name) {
			return false
		}
	}
	return !slices.ContainsFunc(r.conditions, func(c condition) bool { return !c.metBy(q) })
}

// mayHide reports whether r may have decided q only because a record replaced a value that other needs.
// Both must match q as sent. That is ruled out if r accepts nothing but the value that was sent.
func (r *cachedPolicy) mayHide(other *cachedPolicy, q *decisionKey) bool {
	if other.appliesBeside(r) || r.name == other.name {
		return false
	}
	return slices.ContainsFunc(other.conditions, func(needed condition) bool {
		sent, _ := q.value(needed.name)
		return needed.name != "client" && !slices.ContainsFunc(r.conditions, func(c condition) bool {
			return c.name == needed.name && slices.Equal(c.values, []string{sent})
		})
	})
}

// counted returns the attribute that a name in PER means for q, as policy.StandIn does.
func (q *decisionKey) counted(name string) string {
	_, sent := q.value(name)
	switch {
	case !sent && strings.EqualFold(name, "user"):
		return "client"
	case !sent && strings.EqualFold(name, "ip"):
		return address.Attr
	}
	return name
}

// value returns what q has for a name in a policy's PER or conditions.
func (q *decisionKey) value(name string) (value string, found bool) {
	switch name {
	case "", "client":
		return q.subject, true
	case "-":
		return "", true
	case "tier":
		return q.tier, q.tier != ""
	case "endpoint":
		return q.endpoint, q.endpoint != ""
	}
	if addr := q.address(); name == address.Attr && addr != "" {
		return addr, true
	}
	for attr, value := range q.unpackAttrs {
		if attr == name {
			return value, true
		}
	}
	return "", false
}
