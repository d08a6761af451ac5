package rlserver

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/entrance/acl"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/transports"
)

// expiringLease is a node that loses its lease while it decides.
type expiringLease struct {
	commands.Ownership
	commands.Buckets
	commands.PolicyBuckets
	commands.Server

	expired atomic.Bool
}

func (*expiringLease) Slot([]byte) uint16            { return 0 }
func (*expiringLease) Holds(uint16, uint64) bool     { return true }
func (l *expiringLease) Serve(uint16) (uint64, bool) { return 1, l.MayAnswer() }
func (l *expiringLease) MayAnswer() bool             { return !l.expired.Load() }

func (l *expiringLease) Decide([]byte, limit.Spec, limit.Request, int64) (limit.Decision, error) {
	l.expired.Store(true)
	return limit.Decision{Allowed: 1}, nil
}

func (l *expiringLease) DecideAll(_ []policy.Ask, _ limit.Request, _ int64, out []limit.Decision) (bool, error) {
	l.expired.Store(true)
	out[0] = limit.Decision{Allowed: 1}
	return true, nil
}

func (l *expiringLease) Refund([]byte, int64, int64) (refunded, remaining int64, found bool, err error) {
	l.expired.Store(true)
	return 1, 1, true, nil
}

func TestNoReplyWithoutLease(t *testing.T) {
	s, lease := startServer(t, Options{}), &expiringLease{}
	noError(t, s.ApplyPolicies(t.Context(), strings.NewReader(testPolicies)))
	var err error
	s.dispatcher, err = commands.New(commands.Config{
		Ownership: lease, Buckets: lease, Server: lease, Users: func() *acl.Users { return acl.OpenUsers(commands.ACLCommands()) }, Policies: s.node.Ops().Policies, PolicyBuckets: lease,
		Clock: s.node.Now, After: func(int64, func()) {}, Bounds: limit.DefaultBounds(), MaxKey: commands.DefaultMaxKey,
	})
	noError(t, err)
	s.engine = s.dispatcher.Engine() //nolint:staticcheck // the engine on the ports above

	const want = "outcome unknown: this node lost the key's slot"
	if got := transports.RedisCLI(t, transports.ServeRedcon(t, s.Handler(AccessDecide, nil)), "RL.ALLOW k 1 1s"); !strings.HasPrefix(got, "ERR "+want) {
		t.Errorf("redcon: %s", got)
	}
	lease.expired.Store(false)
	if got := asReply(s.Allow(t.Context(), "k", tenPerYear)); !strings.HasPrefix(got, want) {
		t.Errorf("Allow: %s", got)
	}

	addr := serveHTTP(t, s.engine)
	for _, command := range []string{"RL.ALLOW k 1 1s", `RL.CHECK c ENDPOINT "GET /page"`, "RL.REFUND k 1"} {
		lease.expired.Store(false)
		if got := transports.JSON(t, addr, command); !strings.HasPrefix(got, "503 "+want) {
			t.Errorf("%s in JSON: %s", command, got)
		}
	}
	lease.expired.Store(false)
	if got := forwardAuth(t, addr, "/page"); !strings.HasPrefix(got, "503 "+want) {
		t.Errorf("forward-auth: %s", got)
	}
}
