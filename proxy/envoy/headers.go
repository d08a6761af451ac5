package envoy

import (
	"cmp"
	"strconv"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// statusHeaders returns the headers of the last status that is over its limit. If there is none,
// it uses the first status with the fewest remaining units. At least one status must have a limit.
func statusHeaders(statuses []*descriptorStatus) []*core.HeaderValue {
	var worst *descriptorStatus
	for _, s := range statuses {
		if s.GetCurrentLimit() == nil {
			continue
		}
		if worst == nil || s.GetCode() == codeOver || worst.GetCode() != codeOver && s.GetLimitRemaining() < worst.GetLimitRemaining() {
			worst = s
		}
	}
	units := int64(worst.GetCurrentLimit().GetRequestsPerUnit())
	return optionalHeaders(units, int64(worst.GetLimitRemaining()), worst.GetDurationUntilReset().GetSeconds())
}

// optionalHeaders returns the headers that "headers: true" adds.
func optionalHeaders(units, remaining, resetSeconds int64) []*core.HeaderValue {
	return []*core.HeaderValue{
		{Key: "RateLimit-Limit", Value: strconv.FormatInt(units, 10)},
		{Key: "RateLimit-Remaining", Value: strconv.FormatInt(remaining, 10)},
		{Key: "RateLimit-Reset", Value: strconv.FormatInt(resetSeconds, 10)},
	}
}

// policyReply returns the headers of a call in a domain with policies, and the body of a busy denial. They are
// those of forward-auth, except with shadow, which visitors must not notice. over says that the call is over its limits.
func (c *call) policyReply(over bool, now time.Time) (headers []*core.HeaderValue, body []byte) {
	result := c.tightest(over)
	if result.Rule == nil {
		return nil, nil
	}
	d, from := httpresult.Decision(&result, now)
	if !c.domain.Shadow {
		headers = forwardAuthHeaders(&d, from)
	}
	if d.Units > 0 && c.domain.Headers {
		headers = append(headers, optionalHeaders(d.Units, d.Remaining, seconds(result.ResetMS))...)
	}
	if result.Busy() && !c.domain.Shadow {
		headers = append(headers, &core.HeaderValue{Key: "Content-Type", Value: httprate.ProblemType})
		body = httprate.Busy(d.Policy, d.Wait).JSON()
	}
	return headers, body
}

// forwardAuthHeaders returns the headers that httprate.WriteFields sets.
func forwardAuthHeaders(d *httprate.Decision, from time.Time) (headers []*core.HeaderValue) {
	if d.Units > 0 {
		names := httprate.FieldNames()
		headers = make([]*core.HeaderValue, len(names))
		fields := make([]core.HeaderValue, len(names)) // one allocation for all
		for i, value := range httprate.FieldValues(d, from) {
			fields[i].Key, fields[i].Value = names[i], value
			headers[i] = &fields[i]
		}
	}
	if wait := httprate.RetryAfter(d); wait != "" {
		headers = append(headers, &core.HeaderValue{Key: "Retry-After", Value: wait})
	}
	return headers
}

// tightest returns the most restrictive among the result of the check and those of the enforced rules.
// Its Rule is nil if there is none.
func (c *call) tightest(over bool) decide.Result {
	best := c.check.result.Result
	for i := range c.matches {
		m := &c.matches[i]
		if m.hit == nil || m.rule.Shadow {
			continue
		}
		spec := m.rule.Spec
		d := limit.Decision{Allowed: 1, Limit: spec.Burst, Remaining: max(m.hit.Remaining, 0), ResetMS: m.hit.ResetMS}
		if over && m.over() {
			d.Allowed, d.WaitMS = 0, m.hit.ResetMS
		}
		if best.Rule != nil && !best.Rule.Exempt && policy.Tightest([]policy.Answer{{Decision: best.Decision}, {Decision: d}}) == 0 {
			continue
		}
		// A rule's Label may show parts of the file, which are not for visitors.
		name := cmp.Or(m.rule.Name, c.domain.Name)
		shown := policy.Policy{Name: name, Limit: spec.Limit, Window: spec.Window, Algorithm: spec.Algorithm}
		best = decide.Result{Decision: d, Rule: &policy.Rule{Policy: shown}, Source: m.hit.Source}
	}
	return best
}
