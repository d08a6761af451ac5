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
		"":                              func(_ members, c conditions) { c["x"].Starved = true },
		"x is short of CPU":             func(_ members, c conditions) { c["x"].Busy = true },
		"a is short of CPU":             func(_ members, c conditions) { c["a"].Busy = true },
		"b is short of CPU":             func(_ members, c conditions) { c["b"].Starved = true },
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
			c[name] = &condition{Slow: []string{"x"}, AutoDrain: true, Memory: 60, MaxMemory: 100}
		}
		c["x"].Slow = []string{"a", "b"}
		change(m, c)
		if v := judgeSlow(m, c); v.suspect.ID != "x" || v.obstacle != want {
			t.Errorf("%q is slow with the obstacle %q, want %q", v.suspect.ID, v.obstacle, want)
		}
	}
}

func TestCPUMeter(t *testing.T) {
	for name, c := range map[string]struct {
		lateOfTen     int
		perSecond     time.Duration
		busy, starved bool
	}{
		"ordinary load":         {0, 300 * time.Millisecond, false, false},
		"flood":                 {0, 500 * time.Millisecond, true, false},
		"stalls":                {3, 100 * time.Millisecond, false, false},
		"flood under a quota":   {8, 100 * time.Millisecond, true, true},
		"idle, and often stops": {8, 10 * time.Millisecond, false, true},
	} {
		var m cpuMeter
		var busy, starved bool
		for second := range int64(2 * cpuRounds) {
			for i := range 10 {
				m.woke(time.Duration(c.lateOfTen-i) * 2 * punctual)
			}
			busy, starved = m.endRound(time.Unix(second, 0), time.Duration(second)*c.perSecond)
		}
		if busy != c.busy || starved != c.starved {
			t.Errorf("%s: busy %v, starved %v", name, busy, starved)
		}
	}
}
