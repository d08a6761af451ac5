package envoy

import (
	"errors"
	"math"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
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
