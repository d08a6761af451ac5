package faults_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

// results count what all seeds of TestRandomFaults have done, to show that the test is not empty.
type results struct {
	mu              sync.Mutex
	drawn, accepted map[string]int // by kind of event
	needed          map[rule]int   // readings that would be wrong without the rule
	readings, exact int
}

func newResults() *results {
	return &results{drawn: map[string]int{}, accepted: map[string]int{}, needed: map[rule]int{}}
}

func (r *results) countEvent(kind string, accepted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.drawn[kind]++; accepted {
		r.accepted[kind]++
	}
}

func (r *results) countReading(exact bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.readings++; exact {
		r.exact++
	}
}

func (r *results) countRule(needed rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.needed[needed]++
}

// drawsForVerdict is how often a kind of event must be drawn, so that chance cannot explain that all were refused.
const drawsForVerdict = 40

// check prints the counts. It fails if the faults have kept one kind of event from ever succeeding.
func (r *results) check(t *testing.T) {
	t.Helper()
	var text strings.Builder
	fmt.Fprintf(&text, "%d of %d readings had to be exact\n%-28s %8s %8s\n", r.exact, r.readings, "EVENT", "ACCEPTED", "REFUSED")
	for _, kind := range slices.Sorted(maps.Keys(r.drawn)) {
		fmt.Fprintf(&text, "%-28s %8d %8d\n", kind, r.accepted[kind], r.drawn[kind]-r.accepted[kind])
		if r.accepted[kind] == 0 && r.drawn[kind] >= drawsForVerdict {
			t.Errorf("the event %q was refused all %d times", kind, r.drawn[kind])
		}
	}
	fmt.Fprintf(&text, "%-28s %8s\n", "RULE", "NEEDED")
	for _, rule := range allRules() {
		fmt.Fprintf(&text, "%-28s %8d\n", rule, r.needed[rule])
	}
	t.Log(text.String())
}
