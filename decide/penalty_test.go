package decide_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

const minuteMS = 60_000

// penalized allows one request per second, and has a penalty of one minute.
func penalized(p policy.Policy) policy.Policy {
	p.Limit, p.Window, p.Penalty = 1, second, int64(time.Minute)
	return p
}

// clusterWith is newTestNode with the fallback mode "local".
func clusterWith(t *testing.T, policies ...policy.Policy) *testNode {
	t.Helper()
	return newTestNode(t, policy.OnErrorLocal, policies...)
}

// expectWait checks that a request has the given wait, where 0 means that it is allowed.
func expectWait(t *testing.T, n *decide.Engine, about *policy.Request, req limit.Request, waitMS int64) decide.Result {
	t.Helper()
	r, err := n.Check(t.Context(), about, req)
	if err != nil || r.WaitMS != waitMS || (r.Allowed > 0) != (waitMS == 0) {
		t.Errorf("%s, %+v: got %+v, %v; want a wait of %d ms", about.Client, req, r.Decision, err, waitMS)
	}
	return r
}

func TestPenaltyOnEveryOwner(t *testing.T) {
	for owners := range 4 {
		synctest.Test(t, func(t *testing.T) {
			n := clusterWith(t, penalized(policy.Policy{Name: "client"}),
				policy.Policy{Name: "tier", Limit: 100, Window: int64(24 * time.Hour), Scope: "tier", Per: []string{"tier"}, Penalty: int64(time.Hour)})
			about := &policy.Request{Client: keyOn(owners%2, "c"), Tier: keyOn(owners/2, "t")}
			expectWait(t, n.Engine, about, oneUnit, 0)
			expectWait(t, n.Engine, about, limit.Request{Cost: 1, Peek: true}, 1000)
			expectWait(t, n.Engine, about, limit.Request{}, 0)
			expectWait(t, n.Engine, about, oneUnit, minuteMS)
			if r := expectWait(t, n.Engine, about, oneUnit, minuteMS); (r.Source == decide.SourceDenialCache) != (owners%2 == 1) {
				t.Errorf("owners %02b: the source of the second denial is %d", owners, r.Source)
			}
			<-time.After(59 * time.Second)
			expectWait(t, n.peer.Engine, about, oneUnit, 1000)
			<-time.After(time.Second)
			expectWait(t, n.Engine, about, oneUnit, 0)
			if all, err := n.Explain(t.Context(), about); err != nil || all[1].Decision.Remaining != 98 || all[1].Penalized {
				t.Errorf("owners %02b: the tier has %+v, %v", owners, all[1], err)
			}
		})
	}
}

// The cached denial is for the tier, and the request exceeds the client's limit too.
func TestCachedDenialHidesNoPenalty(t *testing.T) {
	for owner := range 2 {
		synctest.Test(t, func(t *testing.T) {
			n := clusterWith(t, penalized(policy.Policy{Name: "client"}),
				policy.Policy{Name: "tier", Limit: 1, Window: 10 * second, Scope: "tier", Per: []string{"tier"}})
			mallory := &policy.Request{Client: keyOn(owner, "m"), Tier: keyOn(1, "t")}
			expectWait(t, n.Engine, mallory, oneUnit, 0)
			expectWait(t, n.Engine, &policy.Request{Client: []byte("alice"), Tier: mallory.Tier}, oneUnit, 10_000)
			expectWait(t, n.Engine, mallory, oneUnit, minuteMS)
		})
	}
}

func TestRemoteShadowPenalty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clusterWith(t, penalized(policy.Policy{Name: "shadow", Mode: policy.Shadow}))
		about := &policy.Request{Client: keyOn(1, "c")}
		for range 2 {
			expectWait(t, n.Engine, about, oneUnit, 0)
			synctest.Wait()
		}
		if all, err := n.Explain(t.Context(), about); err != nil || len(all) != 1 || all[0].PenaltyMS != minuteMS {
			t.Errorf("got %+v, %v", all, err)
		}
	})
}

// The fallback has only a share of the limit, so a client that exceeds it has done nothing wrong.
func TestFallbackStartsNoPenalty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clusterWith(t, penalized(policy.Policy{Name: "client"}))
		n.cluster.Down[1] = decide.ErrNotExecuted
		about := &policy.Request{Client: keyOn(1, "c")}
		expectWait(t, n.Engine, about, oneUnit, 0)
		expectWait(t, n.Engine, about, oneUnit, 1000)
		<-time.After(2 * time.Second)
		expectWait(t, n.Engine, about, oneUnit, 0)
	})
}

func TestOwnerAppliesNewerPenalty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clusterWith(t, penalized(policy.Policy{Name: "client"}))
		about := &policy.Request{Client: keyOn(1, "c")}
		expectWait(t, n.Engine, about, oneUnit, 0)
		view := n.policies[0].View()
		shorter := view.Get("client").WithVersion(9)
		shorter.Penalty = 5 * second
		n.policies[1].SetView(view.Set(shorter))
		expectWait(t, n.Engine, about, oneUnit, 5000)
	})
}

func TestExplainClient(t *testing.T) {
	for owner := range 2 {
		synctest.Test(t, func(t *testing.T) {
			client := keyOn(owner, "c")
			n := clusterWith(t, policy.Policy{Name: "all", Limit: 5, Window: int64(time.Hour)},
				penalized(policy.Policy{Name: "login", Endpoint: "/login", Scope: "login"}),
				penalized(policy.Policy{Name: "unused", Tier: "gold"}),
				policy.Policy{Name: "ban", Block: true, Client: string(client), Endpoint: "/admin"})
			login := &policy.Request{Client: client, Endpoint: []byte("/login")}
			expectWait(t, n.Engine, login, oneUnit, 0)
			expectWait(t, n.Engine, login, oneUnit, minuteMS)
			explain := func() (lines []string) {
				all, err := n.Explain(t.Context(), &policy.Request{Client: client})
				if err != nil {
					t.Fatal(err)
				}
				for _, x := range all {
					lines = append(lines, fmt.Sprint(x.Rule.Name, " ", x.Decision, x.PenaltyMS, x.Unmatched, x.Unknown))
				}
				return lines
			}
			want := []string{"all {1 5 4 0 720000} 0 false false", "ban {0 0 0 -1 -1} 0 true false", "login {0 1 0 60000 60000} 60000 true false"}
			if got := explain(); !reflect.DeepEqual(got, want) {
				t.Errorf("owner %d: got %q, want %q", owner, got, want)
			}
			n.cluster.Down[1] = decide.ErrNotExecuted
			if got := explain(); strings.HasSuffix(got[0], "true") != (owner == 1) {
				t.Errorf("owner %d, node 1 is unavailable: %q", owner, got)
			}
		})
	}
}

func TestResetClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clusterWith(t, penalized(policy.Policy{Name: "gold", Tier: "gold"}))
		about := &policy.Request{Client: keyOn(0, "c"), Tier: []byte("gold")}
		expectWait(t, n.Engine, about, oneUnit, 0)
		expectWait(t, n.Engine, about, oneUnit, minuteMS)
		name := &policy.Request{Client: about.Client}
		n.cluster.Down[0] = decide.ErrNotExecuted
		if _, err := n.peer.ResetClient(t.Context(), name); !errors.Is(err, decide.ErrNotExecuted) {
			t.Errorf("without the owner: %v", err)
		}
		if count, err := n.ResetClient(t.Context(), name); count != 1 || err != nil {
			t.Errorf("got %d, %v", count, err)
		}
		expectWait(t, n.Engine, about, oneUnit, 0)
		if _, err := n.ResetClient(t.Context(), &policy.Request{}); !errors.Is(err, decide.ErrInvalid) {
			t.Errorf("without a client: %v", err)
		}
	})
}

// The reservations are settled through the other node, which cannot delete this node's cached denials.
func TestReservationsStartNoPenaltyOnAnyOwner(t *testing.T) {
	for owners := range 4 {
		synctest.Test(t, func(t *testing.T) {
			n := clusterWith(t, penalized(policy.Policy{Name: "client"}),
				policy.Policy{Name: "tier", Limit: 100, Window: int64(time.Hour), Scope: "tier", Per: []string{"tier"}})
			about := &policy.Request{Client: keyOn(owners%2, "c"), Tier: keyOn(owners/2, "t")}
			denyAndSettle := func(id uint64, cost int64) {
				expectWait(t, n.Engine, about, limit.Request{Cost: 1, ID: id}, 0)
				expectWait(t, n.Engine, about, limit.Request{Cost: 1, ID: 99}, 100)
				expectWait(t, n.Engine, about, oneUnit, 100)
				expectWait(t, n.peer.Engine, about, limit.Request{Cost: cost, ID: id, End: true}, 0)
			}
			denyAndSettle(1, 0)
			expectWait(t, n.Engine, about, oneUnit, 0)
			<-time.After(time.Second)
			denyAndSettle(2, 1)
			expectWait(t, n.Engine, about, oneUnit, minuteMS)
		})
	}
}

// The fallback repeats neither the owner's last denial nor a penalty, if only a reservation was in the way.
func TestFallbackForgetsDenialByReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := clusterWith(t, policy.Policy{Name: "client", Limit: 4, Window: int64(time.Hour), Penalty: int64(time.Hour)})
		about := &policy.Request{Client: keyOn(1, "c")}
		expectWait(t, n.Engine, about, limit.Request{Cost: 4, ID: 1}, 0)
		expectWait(t, n.Engine, about, oneUnit, 100)
		expectWait(t, n.peer.Engine, about, limit.Request{ID: 1, End: true}, 0)
		n.cluster.Down[1] = decide.ErrNotExecuted
		expectWait(t, n.Engine, about, oneUnit, 0)
	})
}

func TestReservationsStartNoShadowPenalty(t *testing.T) {
	for owner := range 2 {
		synctest.Test(t, func(t *testing.T) {
			n := clusterWith(t, penalized(policy.Policy{Name: "shadow", Mode: policy.Shadow}))
			about := &policy.Request{Client: keyOn(owner, "c")}
			penalizedAfter := func(requests ...limit.Request) bool {
				for _, req := range requests {
					expectWait(t, n.Engine, about, req, 0)
					synctest.Wait()
				}
				all, err := n.Explain(t.Context(), about)
				if err != nil || len(all) != 1 {
					t.Fatalf("got %+v, %v", all, err)
				}
				return all[0].Penalized
			}
			if penalizedAfter(limit.Request{Cost: 1, ID: 1}, oneUnit) {
				t.Errorf("owner %d: a reservation has started the penalty", owner)
			}
			if !penalizedAfter(limit.Request{Cost: 1, ID: 1, End: true}, oneUnit) {
				t.Errorf("owner %d: no penalty has started after the settlement", owner)
			}
		})
	}
}
