package cluster

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/raftfsm"
)

func TestDrainObstacles(t *testing.T) {
	type members = []raftfsm.Member
	type conditions = map[string]*condition
	for want, change := range map[string]func(members, conditions){
		"":                              func(members, conditions) {},
		"a lacks the memory":            func(_ members, c conditions) { c["a"].Memory++ },
		"b answers late too":            func(_ members, c conditions) { c["a"].Silent = []string{"b"} },
		"b has --auto-drain=false":      func(_ members, c conditions) { c["b"].AutoDrain = false },
		"x does not report its load":    func(_ members, c conditions) { delete(c, "x") },
		"a is drained already":          func(m members, _ conditions) { m[0].Slow = true },
		"a runs a release before 0.6.0": func(m members, _ conditions) { m[0].Level = 8 },

		"fewer than two other members accept slots": func(m members, _ conditions) { m[1].Drains = true },
	} {
		var m members
		c := conditions{}
		for _, name := range []string{"a", "b", "x"} {
			m = append(m, raftfsm.Member{ID: name, Name: name, Epoch: 1, Level: raftfsm.BuildLevel})
			c[name] = &condition{Slow: []string{"x"}, AutoDrain: true, Memory: 60, MaxMemory: 100, CPU: cpuUse{Cores: 2, CanRun: 1}}
		}
		c["x"].Slow = []string{"a", "b"}
		change(m, c)
		if v := judgeSlow(m, c); v.suspect.ID != "x" || v.obstacle != want {
			t.Errorf("%q is slow with the obstacle %q, want %q", v.suspect.ID, v.obstacle, want)
		}
	}
}

// metered returns what a cpuMeter makes of a process with two cores.
func metered(percentOfCore int64, lateOfTen int) (use cpuUse) {
	var m cpuMeter
	for second := range int64(2 * cpuRounds) {
		for i := range 10 {
			m.woke(time.Duration(lateOfTen-i) * 2 * punctual)
		}
		use = m.endRound(time.Unix(second, 0), time.Duration(second*percentOfCore)*time.Second/100, 2)
	}
	return use
}

func TestLoadMovesNoSlot(t *testing.T) {
	for name, c := range map[string]struct {
		slow, heir cpuUse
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
		obstacle := loadObstacle(&condition{CPU: c.slow}, []raftfsm.Member{{ID: "a"}}, map[string]*condition{"a": {CPU: c.heir}})
		if (obstacle == "") != c.drained {
			t.Errorf("%s: the obstacle is %q", name, obstacle)
		}
	}
}
