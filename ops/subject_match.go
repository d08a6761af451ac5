package ops

import (
	"maps"
	"slices"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/bucketname"
)

// This file tells whether any request of a client can still meet a policy. If in doubt, it can.

// conditionsOf returns the values of rule's conditions by field, except those of CLIENT.
func conditionsOf(rule *policy.Rule) map[string][]string {
	all := map[string][]string{"tier": rule.TierValues(), "endpoint": rule.EndpointValues()}
	for _, attr := range rule.Attrs {
		all[attr.Name] = append(all[attr.Name], attr.Pattern)
	}
	maps.DeleteFunc(all, func(_ string, values []string) bool { return len(values) == 0 })
	return all
}

// fixedValues returns the fields that are the same in all requests of the client.
func (q *inquiry) fixedValues() map[string]string {
	fixed := map[string]string{"client": q.client()}
	record, _ := q.view.Records().Get(q.client())
	maps.Copy(fixed, record.Attrs)
	if record.Tier != "" {
		fixed["tier"] = record.Tier
	}
	return fixed
}

// outOfReach reports whether no request of the subject gets a decision from a row's policy and bucket.
func (q *inquiry) outOfReach(row *foundRow) bool {
	rule := row.rule
	values, _ := row.Name.Values(rule)
	switch {
	case rule.Mode == policy.Off:
		return true
	case q.client() == "", q.kind == kindRange, rule.Exempt:
		return false
	case rule.Blocks() && rule.ClientValues() != nil:
		values = nil
	case clientAmong(q.view, values) != q.client(), rule.Groups():
		return false // other clients may use the bucket
	}
	fixed := q.fixedValues()
	for _, value := range values {
		if want, ok := fixed[value.Key]; ok && want != value.Value {
			return true
		}
	}
	return !q.canMeet(rule, values)
}

// canMeet reports whether rule may decide a request of the client. values are those of its PER, if they are known.
func (q *inquiry) canMeet(rule *policy.Rule, values []input.Pair) bool {
	fixed := q.fixedValues()
	// CLIENT can name one address of the network that is an IPv6 visitor's client.
	ofNetwork := q.about.Address.Is6() && rule.ClientValues() != nil
	if !ofNetwork && q.view.UnmetCondition(rule, q.client()) != "" {
		return false
	}
	return slices.ContainsFunc(q.samplesOf(rule, values), func(sample *policy.Request) bool {
		return !q.alwaysLoses(rule, sample, fixed)
	})
}

// samplesOf returns for each of rule's endpoints a request of the client that matches rule.
// A pattern or a range matches its own text.
func (q *inquiry) samplesOf(rule *policy.Rule, values []input.Pair) (samples []*policy.Request) {
	about := bucketname.With(*q.about, values)
	set := func(field, value string) { about = bucketname.With(*about, []input.Pair{{Key: field, Value: value}}) }
	for _, field := range rule.Per {
		if field != "client" && bucketname.Value(values, field) == "" {
			set(field, "-")
		}
	}
	for field, texts := range conditionsOf(rule) {
		set(field, texts[0])
	}
	if rule.EndpointValues() == nil {
		return []*policy.Request{q.identify(about)}
	}
	for _, endpoint := range rule.EndpointValues() {
		set("endpoint", endpoint)
		samples = append(samples, q.identify(about))
	}
	return samples
}

// alwaysLoses reports whether another policy replaces rule in a sample, and in every request like it. A
// block does not count: it hides a limit only until it is lifted, so the operator should see both.
func (q *inquiry) alwaysLoses(rule *policy.Rule, sample *policy.Request, fixed map[string]string) bool {
	picks := q.view.Resolve(sample, nil)
	if rule.Mode != policy.Enforce || slices.ContainsFunc(picks, func(pick policy.Pick) bool { return pick.Rule == rule }) {
		return false
	}
	return slices.ContainsFunc(picks, func(pick policy.Pick) bool {
		winner := pick.Rule
		return winner != nil && winner.MayReplace(rule) && !winner.Blocks() &&
			covers(winner, rule, string(sample.Endpoint), fixed)
	})
}

// covers reports whether winner, which matches the fixed fields, matches all of the client's requests that
// rule matches by one of its endpoints.
func covers(winner, rule *policy.Rule, endpoint string, fixed map[string]string) bool {
	own := conditionsOf(rule)
	if own["endpoint"] != nil {
		own["endpoint"] = []string{endpoint}
	}
	for field, texts := range conditionsOf(winner) {
		_, isFixed := fixed[field]
		uncovered := func(text string) bool { return !slices.Contains(texts, text) }
		if !isFixed && (own[field] == nil || slices.ContainsFunc(own[field], uncovered)) {
			return false
		}
	}
	return !slices.ContainsFunc(winner.Per, func(field string) bool {
		_, isFixed := fixed[field]
		return !isFixed && own[field] == nil && !slices.Contains(rule.Per, field)
	})
}
