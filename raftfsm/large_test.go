package raftfsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

// Lists with more bytes than a section are refused as one change. Made one by one, they survive a snapshot.
func TestListsBeyondOneSection(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		clients := make([]string, maxSection/2/policy.MaxValue+1)
		for i := range clients {
			clients[i] = fmt.Sprintf("%0*d", policy.MaxValue, i)
		}
		m := newMachine(t)
		var both []*policy.Rule
		for _, name := range []string{"a", "b"} {
			r, err := policy.Compile(policy.Policy{Name: name, Block: true, Clients: clients}, bounds())
			must(t, err)
			both = append(both, r)
			m.must(PolicySet{Rule: r})
		}
		if r := restored(t, m.bytes(), m.index).View().Policies.Get("b"); r == nil || len(r.Clients) != len(clients) {
			t.Error("the snapshot lacks the second list")
		}

		n := newNetwork(t).bootstrap(1)[0]
		_, err := n.Propose(t.Context(), PolicyReplace{Rules: both})
		if refused, ok := errors.AsType[*RefusedError](err); !ok || !strings.Contains(refused.Reason, "apply it in parts") {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}
