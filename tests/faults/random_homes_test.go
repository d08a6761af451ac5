package faults_test

import (
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	homeAfter     = 2 * time.Second // in place of half a minute, which would outlast the faults
	gatherEvery   = time.Second / 2
	gatheredCalls = 700 // in each pipeline for each node, and so over four fifths of all requests
)

var homeInStatus = regexp.MustCompile(` home n\d+`)

// hasHomes is true for two of seven seeds, one of which is among the first three. They have no strict limits, because
// those rule a home out.
func hasHomes(seed uint64) bool { return seed%7 == 3 || seed%7 == 6 }

// gathering is a caller that asks one node so often that this becomes the home.
type gathering struct {
	r     *randomRun
	first atomic.Int64 // the index of the node that it asks, or -1 if it rests
}

// gather starts that caller, and waits for the first home.
func (r *randomRun) gather() *gathering {
	g := &gathering{r: r}
	g.move()
	var calls []string
	for i := range gatheredCalls * len(r.Nodes) {
		calls = append(calls, fmt.Sprintf("RL.ALLOW gathered%d 1000 1s", i%50))
	}
	r.traffic.every(gatherEvery, func() {
		var nodes []*harness.Node
		r.history.record(func() { nodes = r.Nodes })
		for i, first := 0, int(g.first.Load()); i < len(nodes) && first >= 0; i++ {
			if _, err := exchange(r.t, nodes[(first+i)%len(nodes)], calls...); err == nil {
				return
			}
		}
	})
	home := r.Nodes[g.first.Load()]
	for begun := time.Now(); home.SlotsOwned(r.t) < state.Slots; <-time.After(gatherEvery) {
		if time.Since(begun) > 10*homeAfter {
			r.t.Fatalf("%s has not become the home: %v", home.Name, home.Status(r.t))
		}
	}
	return g
}

func (g *gathering) move() {
	g.first.Store(int64(g.r.random.IntN(len(g.r.Nodes))))
	g.r.note("the callers gather at %s", g.r.Nodes[g.first.Load()].Name)
}

// events returns what makes a home come and go, besides the faults. Each lasts until about when the slots begin to move.
func (g *gathering) events() []eventKind {
	lasting := func(name string, weight int, cause func()) eventKind {
		return eventKind{name, weight, func() bool {
			before := g.home()
			cause()
			for begun := time.Now(); time.Since(begun) < 5*homeAfter; <-time.After(100 * time.Millisecond) {
				if g.home() != before {
					return true
				}
			}
			return false
		}}
	}
	return []eventKind{
		lasting("move the home", 5, g.move),
		lasting("give the home up", 3, func() {
			g.r.note("the callers scatter")
			g.first.Store(-1)
		}),
	}
}

// home returns the home according to the first node that answers.
func (g *gathering) home() string {
	for _, n := range g.r.Nodes {
		if status, err := g.r.send(n, "RL.CLUSTER.STATUS"); err == nil {
			return homeInStatus.FindString(status)
		}
	}
	return ""
}
