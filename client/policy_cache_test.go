package client

import (
	"testing"
	"time"
)

// TestClosedPrecedence checks that the cache keeps a policy with the Closed fallback when it
// alternates with another policy for the same request.
func TestClosedPrecedence(t *testing.T) {
	r := newPolicyCache()
	q := decisionKey{subject: "ada", policies: true, endpoint: "POST /login"}
	free, logins := &cachedPolicy{name: "free"}, &cachedPolicy{name: "logins", fallback: Closed}
	for i, step := range []struct {
		by   *cachedPolicy
		at   time.Duration
		want *cachedPolicy
	}{
		{free, 0, free},
		{logins, 1, logins},
		{free, 2, logins},
		{free, closedPrecedence, logins},
		{logins, closedPrecedence, logins},
		{free, 2*closedPrecedence - 1, logins},
		// The Closed policy "logins" has not decided for closedPrecedence, so "free" replaces it.
		{free, 2 * closedPrecedence, free},
		{logins, 2 * closedPrecedence, logins},
		// A new version of "logins" replaces the cached one at once, although it is not Closed.
		{&cachedPolicy{name: "logins"}, 2*closedPrecedence + 1, nil},
	} {
		r.record(&q, step.by, step.at)
		got := r.lookup(&decisionKey{subject: "bob", policies: true, endpoint: "POST /login"}, step.at)
		if step.want == nil {
			step.want = step.by
		}
		if got != step.want {
			t.Errorf("step %d: %+v", i, got)
		}
	}
}

// TestExemptionEndsDenial checks that the callers of an exempt request do not keep queueing behind
// the gate of its expired denial.
func TestExemptionEndsDenial(t *testing.T) {
	c := &Client{denials: newLossyCache[denial](2)}
	q, opts := &decisionKey{subject: "ada", policies: true}, callOptions{cost: 1}
	c.updateDenials(q, opts, 0, Decision{Policy: "free", Units: 1, Wait: time.Second})
	c.updateDenials(q, opts, time.Second, Decision{Allowed: true, Policy: "staff"})
	if _, hit, expired := c.cachedDenial(q, opts, time.Second); hit || expired != nil {
		t.Errorf("the denial is still cached: %t, %+v", hit, expired)
	}
}

// TestSpellingCannotMovePolicy checks that a path with several readings does not file its policy under
// the path of one of them.
func TestSpellingCannotMovePolicy(t *testing.T) {
	r := newPolicyCache()
	logins := &cachedPolicy{name: "logins", fallback: Closed}
	r.record(&decisionKey{policies: true, loose: true, endpoint: "POST /api;x%2Flogin"}, logins, 0)
	if got := r.lookup(&decisionKey{policies: true, loose: true, endpoint: "POST /api"}, 0); got == logins {
		t.Error("POST /api has the policy of POST /api/login")
	}
}
