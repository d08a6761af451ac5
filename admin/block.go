package admin

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	"github.com/rlserver/rlserver/policy"
)

// blockScope is the scope of the blocks that the status page makes. In a scope of its own, a block
// hides no other policy from the search and from a reset.
const blockScope = "blocks"

// isBlock reports whether rule denies all its requests at the time now.
func isBlock(rule *policy.Rule, now int64) bool {
	return rule.Blocks() && rule.Mode == policy.Enforce && !rule.Expired(now)
}

// block denies all requests of a client until the time end. It replaces the client's earlier block
// from the status page, and no other policy.
func (s *Server) block(ctx context.Context, client string, end int64) error {
	if isRange(client) { // a visitor may have chosen the name 0.0.0.0/0
		return problemf(http.StatusBadRequest, "%q is a range, so a block would deny every address in it; "+
			"RL.POLICY.SET with LIMIT 0 blocks a range", client)
	}
	policies := s.cfg.Policies
	view, err := wait(ctx, policies.Latest)
	if err != nil {
		return err
	}
	p := policy.Policy{Name: blockScope, Block: true, Client: client, Priority: policy.MaxPriority, Expires: end}
	if _, err := policy.Compile(p, policies.Bounds()); err != nil {
		return problemf(http.StatusBadRequest, "a policy cannot name this client: %w", err)
	}
	name, version := blockName(view, client)
	scope, ok := scopeForBlock(view, name, client)
	if !ok {
		return problemf(http.StatusConflict, "all %d scopes are in use, and each has a policy for this client with the highest priority; delete one of them", policy.MaxScopes)
	}
	p.Name, p.Scope = name, scope
	rule, err := policy.Compile(p, policies.Bounds())
	if err != nil {
		return err
	}
	_, err = wait(ctx, func(done func(uint64, error)) { policies.Set(&rule.Policy, &version, done) })
	return err
}

// blockName returns the name for a client's block, and the version of the earlier block with that
// name, or 0. The name is "block:" and the client, or a digest if that is too long. If another
// policy has the name, a number is added.
func blockName(view *policy.View, client string) (name string, version uint64) {
	const roomForNumber = 8 // bytes
	base := "block:" + client
	if len(base) > policy.MaxName-roomForNumber {
		base = fmt.Sprintf("block:%.8x", sha256.Sum256([]byte(client)))
	}
	name = base
	for n := 2; ; n++ {
		old := view.Get(name)
		if old == nil {
			return name, 0
		}
		if old.Temporary() && old.Equal(&policy.Policy{Name: name, Block: true, Client: client, Priority: policy.MaxPriority, Scope: old.Scope, Expires: old.Expires}) {
			return name, old.Version
		}
		name = fmt.Sprintf("%s:%d", base, n)
	}
}

// scopeForBlock returns a scope in which the block with the given name wins. It prefers blockScope,
// and otherwise takes a scope that is in use. A block has the highest priority and names a client,
// so only a policy that does the same can override it. It does not avoid an exemption: the operator
// wants that to lift blocks.
func scopeForBlock(view *policy.View, name, client string) (scope string, ok bool) {
	scopes, contested := []string{blockScope, policy.DefaultScope}, map[string]bool{}
	for rule := range view.From("") {
		if !slices.Contains(scopes, rule.ScopeName()) {
			scopes = append(scopes, rule.ScopeName())
		}
		if rule.Priority == policy.MaxPriority && rule.Name != name && namesClient(rule, client) {
			contested[rule.ScopeName()] = true
		}
	}
	for _, scope := range scopes {
		probe := &policy.Rule{Policy: policy.Policy{Name: name}}
		if scope != policy.DefaultScope {
			probe.Scope = scope
		}
		if !contested[scope] && view.Check(probe) == nil {
			return scope, true
		}
	}
	return "", false
}

// unblock deletes all blocks that name only the client, however they were made. It returns the names
// of the deleted policies, even after an error.
func (s *Server) unblock(ctx context.Context, about *policy.Request) (deleted []string, err error) {
	view, err := wait(ctx, s.cfg.Policies.Latest)
	if err != nil {
		return nil, err
	}
	for rule := range view.From("") {
		if !isBlock(rule, s.cfg.Now()) || !forClient(rule, about) {
			continue
		}
		if _, err := wait(ctx, func(done func(bool, error)) { s.cfg.Policies.Delete(rule.Name, &rule.Version, done) }); err != nil {
			return deleted, err
		}
		deleted = append(deleted, rule.Name)
	}
	return deleted, nil
}
