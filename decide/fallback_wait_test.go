package decide_test

import (
	"testing"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// Each of the two nodes has a share of one unit.
func TestWaitOfTheFallback(t *testing.T) {
	const soon = "[0 1 0 1000 1000 "
	for words, want := range map[string]string{
		"LIMIT 2 WINDOW 1h":                     soon,
		"LIMIT 2 WINDOW 1h PENALTY 1h":          soon,
		"LIMIT 2 WINDOW 1h ALGO sliding-log":    soon,
		"LIMIT 2 WINDOW 1h ALGO sliding-window": soon,
		"LIMIT 2 WINDOW 1d ALGO fixed-window":   soon,
		"LIMIT 2" + monthly:                     soon,
		"LIMIT 2 WINDOW 1h ALGO leaky-bucket":   "[0 1 0 1000 3600000 ",
		"LIMIT 2 WINDOW 200ms":                  "[0 1 0 200 200 ",

		// The node itself has used up the whole limit.
		"LIMIT 1 WINDOW 1h":                   "[0 1 0 3600000 3600000 ",
		"LIMIT 1 WINDOW 1h ALGO sliding-log":  "[0 1 0 3600000 3600000 ",
		"LIMIT 1 WINDOW 1d ALGO fixed-window": "[0 1 0 86400000 86400000 ",
	} {
		t.Run(words, func(t *testing.T) {
			o, check := newOutage(t), "RL.CHECK "+memcluster.KeyOn(1, "c")
			o.sender.MustSend("RL.POLICY.SET p ONERROR local " + words)
			o.Expect(0, check, "[1 1 0 0 ")
			o.Expect(0, check, want)
		})
	}
}

// Envoy passes on the reset of a descriptor, whether it is over its limit or not.
func TestShareOfAHitResetsInASecond(t *testing.T) {
	o := newOutage(t)
	for _, want := range []string{"fallback ok 0", "fallback over 0"} {
		hits := []decide.Hit{hitOn(1, "a", 2, 1)}
		err := o.sender.ChargeEach(t.Context(), hits, policy.OnErrorLocal)
		if err != nil || outcomes(hits) != want || hits[0].ResetMS != 1000 {
			t.Errorf("got %q with a reset in %d ms, %v; want %q and 1000", outcomes(hits), hits[0].ResetMS, err, want)
		}
	}
}
