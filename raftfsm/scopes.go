package raftfsm

import (
	"context"
	"time"

	"github.com/rlserver/rlserver/policy"
)

// Releases before scopesLevel refuse an entry that needs more than policy.MaxScopes scopes, and every node must
// reach the same result, also when it replays an old Raft log. An entry alone does not show how many scopes it
// needs. So it is refused until the cluster uses that level, and its sender then raises the level and repeats it.

const (
	scopesFeature = "more than 16 scopes"
	scopesRefusal = "the cluster does not allow " + scopesFeature + " yet"
)

func hasManyScopes(policies *policy.View) bool { return policies.PeakScopes() > policy.MaxScopes }

// setPolicies stores the policies that the entry at index has led to, unless they have too many scopes.
func (s *state) setPolicies(next *policy.View, index uint64) Result {
	if s.level < scopesLevel && hasManyScopes(next) {
		return refuse(scopesRefusal)
	}
	s.policies = next
	return Result{Version: index}
}

// proposeWithin is Propose with a timeout for each entry.
func (n *Node) proposeWithin(ctx context.Context, timeout time.Duration, c Command) (Result, error) {
	r, err := n.proposeOnce(ctx, timeout, c)
	if r.Reason != scopesRefusal {
		return r, err
	}
	if err := n.View().CheckMembers(scopesLevel, scopesFeature); err != nil {
		return r, err
	}
	if _, err := n.proposeOnce(ctx, writeTimeout, UseLevel{scopesLevel}); err != nil {
		return r, err
	}
	return n.proposeOnce(ctx, timeout, c)
}
