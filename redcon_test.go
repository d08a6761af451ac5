package rlserver

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/tests/memcluster"
	"github.com/rlserver/rlserver/tests/transports"
)

// expiringLease is a node that loses its lease while it decides.
type expiringLease struct{ decide.Standalone }

func (expiringLease) MayAnswer() bool { return false }

func TestNoReplyWithoutLease(t *testing.T) {
	s, policies := startServer(t, Options{}), &memcluster.Policies{}
	noError(t, s.ApplyPolicies(t.Context(), strings.NewReader(testPolicies)))
	policies.SetView(s.engine.Policies())
	cfg := memcluster.NewConfig(memcluster.NewStore(t), policies, expiringLease{}, &memcluster.ManualClock{})
	s.engine, s.buckets, s.dispatcher = cfg.Build()

	const want = "outcome unknown: this node lost the key's slot"
	if got := transports.RedisCLI(t, transports.ServeRedcon(t, s.Handler(AccessDecide, nil)), "RL.ALLOW k 1 1s"); !strings.HasPrefix(got, "ERR "+want) {
		t.Errorf("redcon: %s", got)
	}
	if got := asReply(s.Allow(t.Context(), "k", tenPerYear)); !strings.HasPrefix(got, want) {
		t.Errorf("Allow: %s", got)
	}

	addr := serveHTTP(t, s.engine)
	for _, command := range []string{"RL.ALLOW k 1 1s", `RL.CHECK c ENDPOINT "GET /page"`, "RL.REFUND k 1"} {
		if got := transports.JSON(t, addr, command); !strings.HasPrefix(got, "503 "+want) {
			t.Errorf("%s in JSON: %s", command, got)
		}
	}
	if got := forwardAuth(t, addr, "/page"); !strings.HasPrefix(got, "503 "+want) {
		t.Errorf("forward-auth: %s", got)
	}
}
