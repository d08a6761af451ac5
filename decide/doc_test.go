package decide_test

import (
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

func TestExampleOfThePackageComment(t *testing.T) {
	const a, b = 0, 1
	c := memcluster.NewPair(t, policy.OnErrorLocal)
	first, second := memcluster.KeyOn(b, "first"), memcluster.KeyOn(b, "second")
	ask := func(node int, key string, cost, allowed, remaining int64, source decide.Source) {
		t.Helper()
		spec := limit.Spec{Limit: 10, Window: oneDay / 24}
		got, err := c.Nodes[node].Allow(t.Context(), []byte(key), spec, limit.Request{Cost: cost})
		if err != nil || got.Allowed != allowed || got.Remaining != remaining || got.Source != source {
			t.Errorf("got %+v, %v; want allowed %d, remaining %d and source %d", got, err, allowed, remaining, source)
		}
	}
	ask(b, first, 6, 1, 4, decide.SourceOwner)
	ask(a, first, 1, 1, 3, decide.SourceOwner)
	ask(a, first, 4, 0, 3, decide.SourceOwner)
	ask(a, first, 4, 0, 3, decide.SourceDenialCache)

	c.Down[b] = decide.ErrNotExecuted
	ask(a, second, 2, 1, 3, decide.SourceFallback)

	c.Down[b] = nil
	c.Nodes[a].ChargeFallbacks(t.Context())
	ask(b, second, 0, 1, 8, decide.SourceOwner)
}
