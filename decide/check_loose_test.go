package decide_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
)

func looseRequest(client []byte, endpoint string) *policy.Request {
	return &policy.Request{Client: client, Endpoint: []byte(endpoint), LoosePath: true}
}

func TestLooseCheckSharesBucketAndPenalty(t *testing.T) {
	for owner := range 2 {
		synctest.Test(t, func(t *testing.T) {
			per := []string{"client", "endpoint"}
			n := clusterWith(t,
				penalized(policy.Policy{Name: "posts", Endpoint: "/users/*/posts", Per: per}),
				policy.Policy{Name: "trial", Endpoint: "/users/*/posts", Per: per, Limit: 1, Window: second, Mode: policy.Shadow})
			client := keyOn(owner, "c")
			expectWait(t, n.Engine, looseRequest(client, "GET /users/Ab/posts"), oneUnit, 0)
			synctest.Wait()
			expectWait(t, n.Engine, looseRequest(client, "get /USERS/Ab;x/posts/"), oneUnit, 60_000)
			synctest.Wait()
			if got := n.PolicyCounts()[1]; got.Shadowed != 2 || got.ShadowDenied != 1 {
				t.Errorf("the shadow policy counted %+v", got)
			}
			r := expectWait(t, n.Engine, looseRequest(client, "HEAD /users%2FAb%2Fposts"), oneUnit, 60_000)
			if cached := r.Source == decide.SourceDenialCache; cached != (owner == 1) {
				t.Errorf("owner %d: the source is %d", owner, r.Source)
			}
			expectWait(t, n.Engine, looseRequest(client, "GET /users/Ab/posts"), oneUnit, 60_000)
			expectWait(t, n.Engine, looseRequest(client, "GET /USERS/ab/posts"), oneUnit, 0)
			synctest.Wait()
		})
	}
}

func TestLooseCheckFallsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const closedWaitMS = 100
		login := policy.Policy{Name: "login", Endpoint: "/login", Limit: 1, Window: second, OnError: policy.OnErrorClosed}
		n := clusterWith(t, login)
		n.cluster.Down[1] = decide.ErrNotExecuted
		expectWait(t, n.Engine, looseRequest(keyOn(1, "c"), "/LOGIN"), oneUnit, closedWaitMS)
		n.Ownership.NoLease = true
		expectWait(t, n.Engine, looseRequest(keyOn(0, "c"), "/LOGIN"), oneUnit, closedWaitMS)
	})
}

// Two policies in each scope give one owner more buckets than a forwarded request can hold.
func TestLooseCheckWithAllScopes(t *testing.T) {
	var policies []policy.Policy
	for i := range policy.ScopeLimit {
		scope := fmt.Sprint("s", i)
		policies = append(policies,
			policy.Policy{Name: "all-" + scope, Scope: scope, Limit: 2, Window: int64(time.Hour)},
			policy.Policy{Name: "login-" + scope, Scope: scope, Limit: 1, Window: int64(time.Hour), Endpoint: "/login"})
	}
	for owner := range 2 {
		synctest.Test(t, func(t *testing.T) {
			n, client := clusterWith(t, policies...), keyOn(owner, "c")
			if r := expectWait(t, n.Engine, looseRequest(client, "/LOGIN"), oneUnit, 0); r.Source != decide.SourceOwner {
				t.Errorf("owner %d: the source is %d", owner, r.Source)
			}
			expectWait(t, n.Engine, looseRequest(client, "/login/"), oneUnit, 3_600_000)
			expectWait(t, n.Engine, looseRequest(client, "/other"), oneUnit, 0)
			expectWait(t, n.Engine, looseRequest(client, "/other"), oneUnit, 1_800_000)
		})
	}
}
