package state

import (
	"fmt"
	"testing"
)

func TestNotedPlansHoldLittleMemory(t *testing.T) {
	o := newOwner(t, "p WINDOW 1mo")
	for i := range 300 {
		o.apply(fmt.Sprint("p WINDOW 1mo LIMIT ", i+1))
		o.Plans.Note(o.now)
		o.now += second / 100
	}
	if noted := len(*o.Plans.noted.Load()); noted != 4 {
		t.Errorf("got %d sets of plans, want the followed one, and one for each of three seconds", noted)
	}
	o.wait(second)
	if noted := *o.Plans.noted.Load(); len(noted) != 1 || viewOf(noted[0].Plans) != o.view {
		t.Errorf("got %d sets of plans after the buckets have followed them, want only the current one", len(noted))
	}
}
