package fitness

import (
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/report/activity"
)

func TestDrainObstacles(t *testing.T) {
	const setting = "b has --auto-drain=false"
	for want, change := range map[string]change{
		"":                           func(*Cluster) {},
		setting:                      func(c *Cluster) { c.Reports["b"].AutoDrain = false },
		"a lacks the memory":         func(c *Cluster) { c.Reports["a"].Memory++ },
		"b lacks the memory":         func(c *Cluster) { c.Reports["b"].Memory++; c.Reports["a"].AutoDrain = false },
		"b answers late too":         func(c *Cluster) { c.Reports["a"].Silent = []string{"b"} },
		"b has a slow disk":          func(c *Cluster) { c.Reports["b"].Syncs.Usual = time.Second },
		"x does not report its load": func(c *Cluster) { delete(c.Reports, "x") },
		"a is drained already":       func(c *Cluster) { c.Members[0].Slow = true },

		"fewer than two other members accept slots": func(c *Cluster) { c.Members[1].Takes = false },
	} {
		c := sound("a")
		slowX(c)
		change(c)
		j := judgeFor(c, &Judgment{}, 0, drainAfter)
		v := j.Verdicts[len(j.Verdicts)-1]
		if v.Node != "x" || !strings.Contains(v.Advice, want) || v.Do.Has(activity.Drain) != (want == "") {
			t.Errorf("want the obstacle %q to the drain of x: %+v", want, v)
		}
		if advised := strings.Contains(v.Advice, "cluster drain x"); advised != (want == setting) {
			t.Errorf("with the obstacle %q, the advice is: %s", want, v.Advice)
		}
	}
}

// metered returns what a CPUMeter makes of a process with two cores.
func metered(percentOfCore int64, lateOfTen int) (use CPUUse) {
	var m CPUMeter
	for second := range int64(2 * meterRounds) {
		for i := range 10 {
			m.Woke(time.Duration(lateOfTen-i) * 2 * punctual)
		}
		use = m.EndRound(time.Unix(second, 0), time.Duration(second*percentOfCore)*time.Second/100, 2)
	}
	return use
}

func TestLoadMovesNoSlot(t *testing.T) {
	for name, c := range map[string]struct {
		slow, heir CPUUse
		drained    bool
	}{
		"a bad network, and most of the traffic": {metered(60, 0), metered(10, 0), true},
		"stalls under even traffic":              {metered(30, 3), metered(30, 0), true},
		"long stalls":                            {metered(5, 7), metered(2, 0), true},
		"a flood of one node":                    {metered(100, 0), metered(5, 0), false},
		"a flood of one node with neighbors":     {metered(27, 3), metered(4, 1), false},
		"a flood of all nodes with neighbors":    {metered(27, 3), metered(27, 3), false},
		"a busy bucket under a quota":            {metered(9, 9), metered(2, 0), false},
		"busy heirs":                             {metered(5, 0), metered(90, 0), false},
		"heirs that are mostly stopped":          {metered(9, 8), metered(2, 8), false},
	} {
		cluster := sound("a")
		cluster.own().CPU = c.heir
		obstacle := cluster.loadObstacle(&Report{CPU: c.slow}, cluster.Members[:1])
		if (obstacle == "") != c.drained {
			t.Errorf("%s: the obstacle is %q", name, obstacle)
		}
	}
}
