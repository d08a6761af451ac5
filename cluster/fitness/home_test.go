package fitness

import (
	"testing"
	"time"
)

// gatheredAtA returns what a knows if it gets nine of ten requests, and has room.
func gatheredAtA(home string, changes ...change) *Cluster {
	c := sound("a")
	c.Home, c.HomeAfter = home, HomeAfter
	for _, r := range c.Reports {
		r.Memory, r.Traffic.Asked = 20, 50
	}
	c.own().Traffic = Traffic{Asked: 900, Forwarded: 600}
	for _, change := range changes {
		change(c)
	}
	return c
}

func usesCores(used float64) change { return func(c *Cluster) { c.own().CPU.Used = used } }

func manyGateways(c *Cluster) { c.own().Traffic.FromGateways = 500 }

func smallX(c *Cluster) { c.Reports["x"].MaxMemory = 39 }

func TestClaim(t *testing.T) {
	for name, test := range map[string]struct {
		change change
		claims bool
		rank   int
	}{
		"with room":                   {usesCores(0.5), true, 1},
		"busy":                        {usesCores(1), true, 0},
		"short of CPU":                {usesCores(1.3), false, 0},
		"callers that know the slots": {func(c *Cluster) { c.own().Traffic.Forwarded = 0 }, false, 1},
		"gateways":                    {manyGateways, false, 1},
		"a small member":              {smallX, false, 0},
		"the others' buckets":         {func(c *Cluster) { c.Reports["b"].Memory, c.Reports["x"].Memory = 35, 35 }, false, 0},
		"a missing report":            {func(c *Cluster) { delete(c.Reports, "x") }, false, 0},
		"drained":                     {func(c *Cluster) { c.Members[0].Takes = false }, false, 0},
		"a slow disk":                 {func(c *Cluster) { c.own().Syncs.Usual = time.Second }, false, 0},
		"ruled out":                   {func(c *Cluster) { c.NoHome = "a reason" }, false, 0},
	} {
		c := gatheredAtA("", test.change)
		early := judgeFor(c, &Judgment{}, 0, HomeAfter-time.Second)
		if h := judgeFor(c, early, HomeAfter, HomeAfter).Home; early.Home.Claim || h.Claim != test.claims || h.Rank != test.rank {
			t.Errorf("%s: claims early: %t, then: %t, with rank %d", name, early.Home.Claim, h.Claim, h.Rank)
		}
	}
}

func TestResign(t *testing.T) {
	const never = time.Hour
	for name, test := range map[string]struct {
		change change
		after  time.Duration
		rests  bool
	}{
		"busy":           {usesCores(1.4), never, false},
		"short of CPU":   {usesCores(1.6), drainAfter, true},
		"throttled":      {func(c *Cluster) { c.own().CPU = CPUUse{Cores: 2, Used: 0.5, CanRun: 0.3} }, drainAfter, true},
		"slow":           {func(c *Cluster) { c.Reports["b"].Slow, c.Reports["x"].Slow = []string{"a"}, []string{"a"} }, drainAfter, true},
		"half full":      {func(c *Cluster) { c.own().Memory = 51 }, 0, true},
		"a small member": {smallX, 0, true},
		"gateways":       {manyGateways, 2 * HomeAfter, false},
	} {
		c, j, after := gatheredAtA("a", test.change), &Judgment{}, time.Duration(0)
		for ; after < never; after += time.Second {
			if j = judgeFor(c, j, after, after); j.Home.Resign != "" {
				break
			}
		}
		rests := !judgeFor(gatheredAtA(""), j, after, after+homeRest-time.Second).Home.Claim
		if after != test.after || rests != test.rests {
			t.Errorf("%s: resigns after %s, and rests: %t", name, after, rests)
		}
	}
}
