package replay

import (
	"context"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/state"
)

// Policy is what one policy did. A request that two policies deny counts for both.
type Policy struct {
	Name          string `json:"name"`
	Kind          string `json:"kind"` // limit, block, exemption, price, shadow or off
	Requests      int64  `json:"requests"`
	Denied        int64  `json:"denied"`
	Clients       int64  `json:"clients"`
	DeniedClients int64  `json:"denied_clients"`
	CannotReplay  string `json:"cannot_replay,omitempty"` // the reason
}

// policyUse says that a policy has applied to a client.
type policyUse struct {
	policy *Policy
	denied bool
}

const (
	bucketMemory = 1 << 40 // bytes; an eviction would falsify the result
	sweepEvery   = 64      // requests after which one slot loses its full buckets
)

// policyRun decides requests as a standalone node does.
type policyRun struct {
	view    *policy.View
	buckets *state.Store
	engine  *decide.Engine

	// These are about the current request.
	now          int64
	client       *client
	shadowDenies bool

	requests             int64
	byName               map[string]*Policy
	available            map[string]bool // the attributes that some request had, as PER names them
	hasQuery             bool            // some request had one
	denied, shadowDenied timeline
}

func newPolicyRun(view *policy.View) *policyRun {
	p := &policyRun{
		view:      view,
		byName:    map[string]*Policy{},
		available: map[string]bool{"client": true, "endpoint": true},
	}
	for rule := range view.From("") {
		p.byName[rule.Name] = &Policy{Name: rule.Name, Kind: kindOf(rule)}
	}
	p.restart()
	return p
}

// restart begins without buckets, and keeps the counts.
func (p *policyRun) restart() {
	seed := maphash.MakeSeed()
	p.buckets, _ = state.New(state.Config{ // it fails only for an invalid Config
		MaxMemory: bucketMemory,
		Hash:      func(key []byte) uint64 { return maphash.Bytes(seed, key) },
		Rand:      rand.Uint64, // only evictions use it
	})
	p.engine = decide.New(decide.Config{
		Store: p.buckets, Policies: p, Ownership: decide.Standalone{},
		Clock: func() int64 { return p.now }, OnPolicy: p.count,
	})
}

// View implements decide.Config.Policies.
func (p *policyRun) View() *policy.View { return p.view }

func kindOf(rule *policy.Rule) string {
	switch {
	case rule.Mode == policy.Off:
		return "off"
	case rule.Mode == policy.Shadow:
		return "shadow"
	case rule.Exempt:
		return "exemption"
	case rule.HasPrice:
		return "price"
	case rule.Blocks():
		return "block"
	}
	return "limit"
}

func (p *policyRun) decide(about *policy.Request, c *client, now int64) error {
	p.now = now
	p.client = c
	p.shadowDenies = false
	if p.requests++; p.requests%sweepEvery == 0 {
		p.buckets.Sweep(now, 1)
	}
	if len(about.Tier) > 0 {
		p.available["tier"] = true
	}
	for _, attr := range about.Attrs {
		if !p.available[string(attr.Name)] {
			p.available[string(attr.Name)] = true
		}
	}
	p.hasQuery = p.hasQuery || strings.Contains(about.Target, "?")
	if about.KeyHash != nil {
		p.available[policy.PerAPIKey] = true
	}
	// Unlike Check, CheckCall leaves out a concurrency policy and still applies the others.
	result, err := p.engine.CheckCall(context.Background(), about, 1, decide.CallOptions{OnError: policy.OnErrorClosed})
	if err != nil {
		return err
	}
	if price := decide.PriceOf(p.view, about, limit.Request{Cost: 1}); price != nil {
		p.count(price, false)
	}
	if result.Allowed == 0 {
		c.denied++
		p.denied.add(now)
	}
	if p.shadowDenies {
		c.shadowDenied++
		p.shadowDenied.add(now)
	}
	return nil
}

// count adds a policy's answer to the current request.
func (p *policyRun) count(rule *policy.Rule, denied bool) {
	counts, c := p.byName[rule.Name], p.client
	counts.Requests++
	i := slices.IndexFunc(c.policies, func(u policyUse) bool { return u.policy == counts })
	if i < 0 {
		i = len(c.policies)
		c.policies = append(c.policies, policyUse{policy: counts})
		counts.Clients++
	}
	if !denied {
		return
	}
	counts.Denied++
	p.shadowDenies = p.shadowDenies || rule.Mode == policy.Shadow
	if !c.policies[i].denied {
		c.policies[i].denied = true
		counts.DeniedClients++
	}
}

// obstacle returns why the log cannot show what rule would do, or "".
func (p *policyRun) obstacle(rule *policy.Rule) string {
	switch {
	case rule.Mode == policy.Off:
		return "its mode is off"
	case rule.Algorithm == limit.Concurrency:
		return "it limits concurrency, for which forward-auth answers 400"
	}
	needed := slices.Clone(rule.Per)
	if len(rule.TierValues()) > 0 {
		needed = append(needed, "tier")
	}
	for _, attr := range rule.Attrs {
		needed = append(needed, attr.Name)
	}
	for _, name := range needed {
		switch {
		case p.available[name], p.available[policy.StandIn(name)]:
		case rule.FromTarget(name):
			if rule.ReadsQuery() && !p.hasQuery {
				return "no request has a query; see --field"
			}
		case p.byName[rule.Name].Requests == 0:
			return fmt.Sprintf("no request has %q; see --field and --clients", name)
		}
	}
	for _, name := range rule.Fair {
		if !p.available[name] && !p.available[policy.StandIn(name)] && !rule.FromTarget(name) {
			return fmt.Sprintf("no request has its FAIR %q, so all count as one client; see --field and --clients", name)
		}
	}
	if rule.Cost != "" && rule.Cost != policy.PriceAttr && !p.available[rule.Cost] {
		return fmt.Sprintf("no request has its cost %q, so each has cost 1; see --field", rule.Cost)
	}
	return ""
}
