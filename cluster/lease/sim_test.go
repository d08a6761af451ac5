package lease

import (
	"flag"
	"os"
	"strconv"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

var simSeed = flag.Uint64("sim.seed", 0, "run only this simulator seed")

// simSeeds returns the number of seeds to run: SIM_SEEDS from the environment, or 200.
func simSeeds(t *testing.T) uint64 {
	t.Helper()
	text := os.Getenv("SIM_SEEDS")
	if text == "" {
		return 200
	}
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		t.Fatalf("SIM_SEEDS: %v", err)
	}
	return n
}

// TestSimulation simulates one minute of faults per seed and checks the invariants.
func TestSimulation(t *testing.T) {
	servertest.Long(t)
	first, last := uint64(1), simSeeds(t)
	if *simSeed != 0 {
		first, last = *simSeed, *simSeed
	}
	var sum simStats
	for seed := first; seed <= last; seed++ {
		w := newWorld(seed, mutant{})
		if err := w.run(); err != nil {
			t.Errorf("%v (run it alone with -sim.seed=%d)", err, seed)
		}
		sum.add(w.stats)
	}
	t.Logf("%d seeds of %d s: %+v", last-first+1, simFaults/second, sum)
	if *simSeed == 0 && (sum.takeOvers == 0 || sum.voterChanges == 0 || sum.moves == 0 || sum.aborts == 0 || sum.opened == 0 || sum.admitted == 0 || sum.dropped == 0 || sum.promoted == 0 || sum.bounded == 0) {
		t.Error("some kinds of events never occurred in the simulation")
	}
}

func (s *simStats) add(o simStats) {
	s.takeOvers += o.takeOvers
	s.registrations += o.registrations
	s.voterChanges += o.voterChanges
	s.forced += o.forced
	s.removed += o.removed
	s.moves += o.moves
	s.aborts += o.aborts
	s.opened += o.opened
	s.admitted += o.admitted
	s.dropped += o.dropped
	s.crashes += o.crashes
	s.pauses += o.pauses
	s.cuts += o.cuts
	s.promoted += o.promoted
	s.bounded += o.bounded
	s.worst = max(s.worst, o.worst)
}
