package activity

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestRefusals(t *testing.T) {
	var r Refusals
	proxy := Caller{User: "proxy", Host: "192.0.2.1"}
	r.Add(proxy, 1)
	r.Add(proxy, 2)
	for i := range 3000 {
		r.Add(Caller{Host: fmt.Sprint("scanner ", i/3)}, 3)
	}
	got := r.Recent(4)
	if want := (Refusal{Caller: proxy, Count: 2, Last: 2, Brief: true}); len(got) != maxRefusals || got[0] != want {
		t.Errorf("got %d refusals, first %+v", len(got), got[0])
	}
	if got := r.Recent(3 + int64(refusalAge)); len(got) != 0 {
		t.Errorf("old refusals remain: %+v", got)
	}
}

func TestBriefRefusals(t *testing.T) {
	// In a story, r is a refusal, and a dot ten seconds.
	for story, brief := range map[string]bool{
		"r": true, "rrrr.rrrr": true, "r.r.r": false, "r.r.r..": false, "r.r.r...": true,
		"r...r...r": true, "r.r.r...r": true, "r...r.r.r": false,
	} {
		var r Refusals
		var now int64
		for _, step := range story {
			if step == 'r' {
				r.Add(Caller{}, now)
			} else {
				now += int64(10 * time.Second)
			}
		}
		if got := r.Recent(now); len(got) != 1 || got[0].Brief != brief {
			t.Errorf("%s: got %+v", story, got)
		}
	}
}

func TestRefusalsDisplaceNoNode(t *testing.T) {
	const size = 64 << 10
	refusal := Refusal{Caller: Caller{User: "proxy", Host: "192.0.2.1", Why: "wrong password"}, Count: 9, Last: 1 << 60}
	health := Health{Node: "a", Refusals: slices.Repeat([]Refusal{refusal}, maxRefusals)}
	report := Report{Health: slices.Repeat([]Health{health}, 8)}
	data, err := report.Encode(size)
	if err != nil {
		t.Fatal(err)
	}
	got, err := Decode(data)
	if err != nil || len(got.Health) != 8 || got.Health[7].Refusals[0] != refusal {
		t.Errorf("got %+v, %v", got, err)
	}
	if len(report.Health[0].Refusals) != maxRefusals {
		t.Error("Encode has changed the report")
	}
}

func TestDoubtfulRefusals(t *testing.T) {
	// In a story, r is a refusal, p a probe, o another host's probe, a is Add, f is Forget, and a dot ten seconds.
	for story, want := range map[string]int{
		"r.r.r": 1, "r.r.r..": 1, "r.r.r...": 0, "rrrr.rrrr": 0, "r..r": 0, "r...r...r...r": 0,
		"rp.rp.r": 0, "ro.ro.r": 1, "rrrp.rrrp.rrr": 1, "r.rf.r": 0, "ra": 1, "ar....": 1,
	} {
		var r Refusals
		var now int64
		caller := Caller{Host: "a", Entrance: "e"}
		for _, step := range story {
			map[rune]func(){
				'r': func() { r.AddDoubtful(caller, now) },
				'p': func() { r.AddProbe("a", "e") },
				'o': func() { r.AddProbe("b", "e") },
				'a': func() { r.Add(caller, now) },
				'f': func() { r.Forget(caller) },
				'.': func() { now += int64(10 * time.Second) },
			}[step]()
		}
		if got := r.Recent(now); len(got) != want {
			t.Errorf("%s: got %+v", story, got)
		}
	}
}
