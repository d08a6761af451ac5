package envoy

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

const (
	codeOK   = rls.RateLimitResponse_OK
	codeOver = rls.RateLimitResponse_OVER_LIMIT
)

type descriptorStatus = rls.RateLimitResponse_DescriptorStatus

// denyExcessive passes on the outcome of a call, but turns errExcessive into a denial without statuses.
func denyExcessive(response *rls.RateLimitResponse, err error) (*rls.RateLimitResponse, error) {
	if errors.Is(err, errExcessive) {
		return &rls.RateLimitResponse{OverallCode: codeOver}, nil
	}
	return response, err
}

// refusal returns the denial for an Envoy that lacks a password or a right. Envoy would take an error for an
// outage, and let the request pass. Visitors can read the denial, so it does not give the reason.
func refusal() *rls.RateLimitResponse {
	return &rls.RateLimitResponse{
		OverallCode:          codeOver,
		ResponseHeadersToAdd: []*core.HeaderValue{{Key: "X-Ratelimit-Refused", Value: "true"}},
		RawBody:              []byte("The proxy may not ask for this decision; rlserver status has the reason.\n"),
		DynamicMetadata:      &structpb.Struct{Fields: map[string]*structpb.Value{"decision": structpb.NewStringValue("refused")}},
	}
}

// statusParts holds the messages of one descriptor's status, so that they need one allocation.
type statusParts struct {
	status descriptorStatus
	limit  rls.RateLimitResponse_RateLimit
	reset  durationpb.Duration
}

// response returns the response after the hits have been charged.
func (c *call) response(now func() time.Time) *rls.RateLimitResponse {
	response := &rls.RateLimitResponse{OverallCode: codeOK, Statuses: make([]*descriptorStatus, len(c.matches))}
	parts := make([]statusParts, len(c.matches))
	for i := range c.matches {
		response.Statuses[i] = c.matches[i].status(&parts[i])
		if c.check.denied() {
			response.Statuses[i].Code = codeOver
		}
	}
	if len(c.hits) == 0 && !c.check.made {
		return response
	}
	over := c.check.denied() || c.over()
	if over && !c.domain.Shadow {
		response.OverallCode = codeOver
	}
	switch {
	case c.domain.Policies:
		response.ResponseHeadersToAdd, response.RawBody = c.policyReply(over, now())
	case c.domain.Headers:
		response.ResponseHeadersToAdd = statusHeaders(response.GetStatuses())
	}
	return response
}

// over reports whether the request as a whole is over its limits. Rules with quota_mode are
// alternatives, so they deny it only if all of them are over.
func (c *call) over() bool {
	var quotas, quotasOver int
	for i := range c.matches {
		switch m := &c.matches[i]; {
		case m.hit == nil:
		case m.rule.Quota:
			quotas++
			if m.over() {
				quotasOver++
			}
		case m.over():
			return true
		}
	}
	return quotas > 0 && quotasOver == quotas
}

// over reports whether the status of a counted descriptor is OVER_LIMIT.
func (m *match) over() bool { return m.hit.Over && !m.rule.Shadow }

// status builds the descriptor's status in p.
func (m *match) status(p *statusParts) *descriptorStatus {
	status := &p.status
	status.Code = codeOK
	if m.hit == nil {
		if m.rule != nil && m.rule.Unlimited {
			status.LimitRemaining = math.MaxUint32
		}
		return status
	}
	if m.over() {
		status.Code = codeOver
	}
	p.limit.Name, p.limit.RequestsPerUnit, p.limit.Unit = m.rule.Name, m.rule.Requests, wireUnits[m.rule.Unit]
	if m.rule.Multiplier != 0 {
		p.limit.UnitMultiplier = wrapperspb.UInt32(m.rule.Multiplier)
	}
	p.reset.Seconds = seconds(m.hit.ResetMS)
	status.CurrentLimit, status.DurationUntilReset = &p.limit, &p.reset
	status.LimitRemaining = uint32(min(max(m.hit.Remaining, 0), math.MaxUint32))
	return status
}

// seconds rounds up. Envoy uses only the whole seconds, so a client would otherwise retry too early.
func seconds(ms int64) int64 { return (max(ms, 0) + 999) / 1000 }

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

// Both filters store the dynamic metadata of a reply. Envoy's access log can show it, and a later filter can
// limit the requests that lack it, because they have passed unchecked.

// wantsMetadata reports whether a gRPC call asks for it. Other callers get the replies of envoyproxy/ratelimit.
func wantsMetadata(ctx context.Context) bool { return header(ctx, "rlserver-metadata") != "" }

// newMetadata describes a decision. policy names the policy or rule that has denied the request, if one has.
func newMetadata(allowed bool, policy string) *structpb.Struct {
	decision := "denied"
	if allowed {
		decision = "allowed"
	}
	fields := map[string]*structpb.Value{"decision": structpb.NewStringValue(decision)}
	if policy != "" {
		fields["policy"] = structpb.NewStringValue(strings.ToValidUTF8(policy, "_"))
	}
	return &structpb.Struct{Fields: fields}
}

// metadata returns the dynamic metadata for the rate limit filter, or nil if the domain is unknown.
func (c *call) metadata(allowed bool) *structpb.Struct {
	switch {
	case c.domain == nil:
		return nil
	case allowed:
		return newMetadata(true, "")
	}
	if result := c.tightest(true); result.Rule != nil && result.Allowed == 0 {
		return newMetadata(false, result.Rule.Name)
	}
	return newMetadata(false, "")
}
