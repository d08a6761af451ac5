package decide

import (
	"context"
	"errors"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// envoyOptions is the zero value, except in a check of CheckCall.
type envoyOptions struct {
	CallOptions

	on bool
}

// CallOptions holds what a domain sets for CheckCall.
type CallOptions struct {
	OnError policy.OnError // for policies without ONERROR, in place of the server's
	Shadow  bool           // the call passes even if the check denies it
}

// CallResult is the result of CheckCall.
type CallResult struct {
	Result

	Known   bool         // the client has a record
	Exempt  bool         // an exemption without a scope matches, so only a block can have denied the request
	Skipped *policy.Rule // a concurrency policy that was left out, or nil
}

// CheckCall is Check for a call of Envoy, which lets a visitor pass after an error. So it differs:
//
//   - It leaves out concurrency policies.
//   - The fallback mode error acts as closed.
//   - It hashes the values of a bucket key that is too long.
//   - It waits and falls back like ChargeEach.
//
// The caller has bounded the values of about, which may have any number of attributes. It adds the call to
// Stats with CountCall. CheckCall applies the client's record to about.
func (e *Engine) CheckCall(
	ctx context.Context, about *policy.Request, cost int64, options CallOptions,
) (CallResult, error) {
	if err := e.admit(ctx); err != nil {
		return CallResult{}, err
	}
	ctx, cancel := e.shortenWait(ctx)
	defer cancel()
	c := e.beginCall()
	defer c.end()
	p, req := c.p, limit.Request{Cost: cost}
	p.envoy = envoyOptions{on: true, CallOptions: options}
	defer func() { p.envoy = envoyOptions{} }()

	result, err := c.runAdmitted(ctx, req,
		func(now int64) (*Result, Pending, error) { return p.Check(about, req, now) },
		func(now int64) (*Result, error) { return p.CheckLost(about, req, now) })
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		// The request in flight has a copy of the check.
		k, now := &p.check.check, e.cfg.Clock()
		k.client.borrow(about)
		k.client.copyInto(requester{})
		err = c.replaceLateOwner(k, now, err)
		result = *p.finishCheck(k, SourceFallback, now)
	}
	if err != nil {
		return CallResult{}, err
	}
	exempt := slices.ContainsFunc(p.check.exemptions, func(exemption *policy.Rule) bool { return exemption.Scope == "" })
	return CallResult{Result: result, Known: p.check.client.known, Exempt: exempt, Skipped: p.check.skipped}, nil
}

// skips reports whether the check leaves out rule, because Envoy does not tell when a request ends.
func (k *matcher) skips(rule *policy.Rule) bool {
	if !k.envoy.on || rule.Spec.Algorithm != limit.Concurrency {
		return false
	}
	k.skipped = rule
	return true
}

// hashedKey returns the key of a bucket of rule with hashes in place of its values.
func hashedKey(rule *policy.Rule, key []byte) []byte {
	_, _, values, _ := policy.ParseBucket(key)
	hashed := []byte(rule.KeyPrefix())
	for _, value := range values {
		hashed = wire.AppendBytes(hashed, httprate.Hash(value))
	}
	return hashed
}
