package faults_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

// results count what all seeds of TestRandomFaults have done, to show that the test is not empty. A seed that runs in
// a process of its own reports them as JSON.
type results struct {
	mu              sync.Mutex
	Drawn, Accepted map[string]int // by kind of event
	Needed          map[rule]int   // readings that would be wrong without the rule
	Readings, Exact int
}

func newResults() *results {
	return &results{Drawn: map[string]int{}, Accepted: map[string]int{}, Needed: map[rule]int{}}
}

func (r *results) countEvent(kind string, accepted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Drawn[kind]++; accepted {
		r.Accepted[kind]++
	}
}

func (r *results) countReading(exact bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Readings++; exact {
		r.Exact++
	}
}

func (r *results) countRule(needed rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Needed[needed]++
}

// drawsForVerdict is how often a kind of event must be drawn, so that chance cannot explain that all were refused.
const drawsForVerdict = 40

// check prints the counts. It fails if the faults have kept one kind of event from ever succeeding.
func (r *results) check(t *testing.T) {
	t.Helper()
	var text strings.Builder
	fmt.Fprintf(&text, "%d of %d readings had to be exact\n%-28s %8s %8s\n", r.Exact, r.Readings, "EVENT", "ACCEPTED", "REFUSED")
	for _, kind := range slices.Sorted(maps.Keys(r.Drawn)) {
		fmt.Fprintf(&text, "%-28s %8d %8d\n", kind, r.Accepted[kind], r.Drawn[kind]-r.Accepted[kind])
		if r.Accepted[kind] == 0 && r.Drawn[kind] >= drawsForVerdict {
			t.Errorf("the event %q was refused all %d times", kind, r.Drawn[kind])
		}
	}
	fmt.Fprintf(&text, "%-28s %8s\n", "RULE", "NEEDED")
	for _, rule := range allRules() {
		fmt.Fprintf(&text, "%-28s %8d\n", rule, r.Needed[rule])
	}
	t.Log(text.String())
}
