package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/policy"
)

func twoPieces(id uint64, c Command) (first, last piece) {
	entry := Encode(requestID(id), c)
	return piece{requestID(id), len(entry), 0, entry[:30]}, piece{requestID(id), len(entry), 30, entry[30:]}
}

func TestPiecesOfTwoEntries(t *testing.T) {
	m, gateway := newMachine(t), NewFollower("g")
	a1, a2 := twoPieces(100, byAda(loadList(t, m.View(), scattered(0, 2000), 0)))
	b1, b2 := twoPieces(101, byAda(loadList(t, m.View(), scattered(9, 3000), 0)))
	m.expectRefusal(a2, "incomplete")
	m.must(a1)
	m.must(b1)
	m.expectRefusal(piece{requestID(102), maxUploaded, 0, nil}, "under way")
	m.expectRefusal(piece{requestID(103), 1, 0, []byte{0}}, "cannot be read")
	m = restored(t, m.bytes(), m.index)
	syncFollower(t, m, gateway)
	expectList(t, m.View(), nil)
	m.must(b2)
	if result := m.do(a2); result.Refusal != refusedVersion || len(m.View().uploads) > 0 {
		t.Errorf("the second list: %+v, with %d uploads left", result, len(m.View().uploads))
	}
	syncFollower(t, m, gateway)
	expectList(t, m.View(), scattered(9, 3000))
	expectList(t, gateway.View(), scattered(9, 3000))
}

// atThirdCall runs do before tn sends its third request to the leader.
func (tn *testNode) atThirdCall(do func()) {
	forward, calls := tn.cfg.Forward, 0
	tn.cfg.Forward = func(ctx context.Context, leader Member, request []byte) ([]byte, error) {
		if calls++; calls == 3 {
			do()
		}
		return forward(ctx, leader, request)
	}
}

func TestLargeEntryOutlivesItsLeader(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := awaitLeader(t, newNetwork(t).bootstrap(3))
		p := policy.Policy{Name: "p", Block: true}
		for i := range 2000 {
			p.Clients = append(p.Clients, fmt.Sprintf("%0500d", i))
		}
		r, err := policy.Compile(p, bounds())
		must(t, err)
		n := others[0]
		n.atThirdCall(leader.kill)
		_, err = n.ProposeAs(t.Context(), ada(), PolicyReplace{Rules: []*policy.Rule{r}})
		must(t, err)
		if !n.View().Policies.Get("p").Equal(&p) || len(historyLines(n.View())) != 1 {
			t.Error("the policy was not stored once")
		}
		var entry raft.Log
		for i := n.raft.LastIndex(); i > 0; i-- {
			if must(t, n.store.GetLog(i, &entry)); len(entry.Data) > pieceBytes+100 {
				t.Errorf("entry %d has %d bytes", i, len(entry.Data))
			}
		}
	})
}

func TestLargeEntryWithManyScopes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		_, others := awaitLeader(t, newNetwork(t).bootstrap(3))
		var rules []*policy.Rule
		for i := range 1000 {
			fields := fmt.Sprintf(`"limit": 0, "scope": "s%d", "client": "c%0500d"`, i%policy.ScopeLimit, i)
			rules = append(rules, rule(t, fmt.Sprintf("p%03d", i), fields))
		}
		n := others[0]
		_, err := n.ProposeAs(t.Context(), ada(), PolicyReplace{Rules: rules})
		must(t, err)
		if v := n.View(); v.Policies.Len() != len(rules) || v.UsedLevel() != MinLevel || len(historyLines(v)) != len(rules) {
			t.Errorf("%d policies at level %d, after %d edits", v.Policies.Len(), v.UsedLevel(), len(historyLines(v)))
		}
	})
}

func TestPiecesOfALostSenderAreDropped(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		w := newNetwork(t)
		leader, others := awaitLeader(t, w.bootstrap(3))
		n := others[0]
		n.atThirdCall(func() { w.setCut(n.ID(), true) })
		_, err := n.ProposeAs(t.Context(), ada(), loadList(t, n.View(), scattered(0, 120_000), 0))
		if !errors.Is(err, policy.ErrNotWritten) || errors.Is(err, policy.ErrOutcomeUnknown) {
			t.Errorf("got %v, want a certain failure", err)
		}
		if len(leader.View().uploads) != 1 {
			t.Fatal("the leader has no pieces")
		}
		<-time.After(leader.scaled(2 * leftoverAfter))
		for _, member := range []*testNode{leader, others[1]} {
			if expectList(t, member.View(), nil); len(member.View().uploads) > 0 {
				t.Error("the pieces are still there")
			}
		}
	})
}
