package invariant_test

import (
	"testing"

	"github.com/rlserver/rlserver/internal/base/invariant"
)

func TestHold(t *testing.T) {
	for ok, want := range map[bool]any{true: nil, false: "broken invariant: the term falls from 3 to 2"} {
		func() {
			defer func() {
				if got := recover(); got != want {
					t.Errorf("Hold(%t) panics with %v, want %v", ok, got, want)
				}
			}()
			invariant.Hold(ok, "the term falls from %d to %d", 3, 2)
		}()
	}
}

func TestSame(t *testing.T) {
	key := t.TempDir() // no earlier run has used it
	invariant.Same(key, 1)
	invariant.Same(key, 1)
	invariant.Same(key+"/other", 2)
	defer func() {
		if got, want := recover(), "broken invariant: "+key+" is 2 here, but was 1 before"; got != want {
			t.Errorf("got the panic %v, want %s", got, want)
		}
	}()
	invariant.Same(key, 2)
}
