package lease

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// Units of simulator time, in nanoseconds.
const (
	ms     = int64(1_000_000)
	second = 1000 * ms
)

// A run has 60 s with faults and then 10 s without. At its end every slot must be served.
const (
	simFaults = 60 * second
	simLength = 70 * second
)

// mutant selects bugs to inject. testFaults affects the real protocol code; the other fields affect
// the simulator's models.
type mutant struct {
	testFaults
	noNodeEpoch   bool // a takeover does not check the failed node's epoch
	noGuard       bool // a lease lasts until its grants expire, without a safety margin
	noSecondCheck bool // replies are sent without checking the lease again
	startFull     bool // buckets start with all units after a data loss, instead of none
	moveMutant
	replicaMutant
	scenario scenario // the scenario most likely to expose the bug
}

// faultRates sets how often each kind of fault occurs in a run.
type faultRates struct {
	tail       float64 // fraction of messages that take up to 4 s
	drop       float64 // fraction of messages that are lost
	late       float64 // fraction of proposals that commit up to 4 s late, or never
	faultEvery int64   // mean time between injected faults
	moveEvery  int64   // interval at which each node starts a handover
	moveCrash  float64 // fraction of handover steps at which a node crashes
}

// world is one simulation run: the time, the nodes, the network, the Raft log and the checkers.
type world struct {
	seed           uint64
	rng            *rand.Rand
	now            int64 // exact simulator time; nodes see only their own drifting clocks
	queue          queue
	mutant         mutant
	rho            int64 // maximum clock drift, in parts per million
	rates          faultRates
	scenario       scenario
	log            *simLog
	nodes          []*simNode
	cuts           [][]int64  // messages are blocked until the time cuts[from][to]
	leader         *simNode   // the actual Raft leader; deposed leaders may still act
	leaderFailedAt int64      // when the leader crashed or lost its majority; 0 if it is healthy
	leadProcess    int        // the leader's process number; a restart ends the leadership
	wanted         []NodeID   // the voter set that the leader works towards
	votes          *voteWorld // nil unless votes move by themselves
	slots          *slotWorld
	parts          int // number of replication messages sent by all nodes
	stats          simStats
	healed         bool // fault injection has ended
	err            error
}

type simStats struct {
	takeOvers, registrations, voterChanges, forced, removed int
	moves, aborts, opened                                   int
	admitted, dropped, crashes, pauses, cuts                int
	// promoted counts the slots that a replica took over. bounded counts how often a slot's data
	// loss after a crash was checked against simLoss.
	promoted, bounded int
	worst             int // age of the oldest lost charge at the time of its crash, in ms
}

func newWorld(seed uint64, m mutant) *world {
	w := &world{seed: seed, rng: rand.New(rand.NewPCG(seed, 0x1ea5e)), mutant: m}
	w.rho = []int64{10_000, 10_000, 50_000}[w.rng.IntN(3)]
	w.rates = faultRates{
		tail:       []float64{0, 0.01, 0.05, 0.2}[w.rng.IntN(4)],
		drop:       []float64{0, 0.01, 0.1}[w.rng.IntN(3)],
		late:       []float64{0.02, 0.1, 0.3}[w.rng.IntN(3)],
		faultEvery: []int64{500 * ms, second, 2 * second, 5 * second}[w.rng.IntN(4)],
		moveEvery:  []int64{300 * ms, second, 5 * second}[w.rng.IntN(3)],
		moveCrash:  []float64{0, 0.01, 0.05}[w.rng.IntN(3)],
	}
	w.scenario = pickScenario(w.rng.IntN(10))
	if m.scenario != anyScenario {
		w.scenario = m.scenario
	}
	// The injected bug "unprepared" shows only if a handover begins right after a restart, so start
	// handovers often.
	if m.unprepared {
		w.rates.moveEvery = 20 * ms
	}
	w.log = newSimLog(simSlots)
	w.slots = newSlotWorld(w)
	count := 3 + w.rng.IntN(3)
	if w.scenario == movingVotesScenario {
		count = 5
	}
	for i := range count {
		w.nodes = append(w.nodes, &simNode{w: w, index: i, id: NodeID(fmt.Sprintf("node-%d", i))})
		w.cuts = append(w.cuts, make([]int64, count))
	}
	voters := min([]int{1, 2, 3, 3, 3, 3, 4, 5}[w.rng.IntN(8)], count)
	if w.scenario == movingVotesScenario {
		voters = simVoters
	}
	for _, n := range w.nodes[:voters] {
		w.wanted = append(w.wanted, n.id)
	}
	return w
}

// run runs the simulation and returns the first violated invariant, or nil.
func (w *world) run() error {
	w.log.commit(votersEntry{set: slices.Clone(w.wanted)})
	for _, n := range w.nodes {
		w.after(w.between(0, 200*ms), n.start)
	}
	w.every(100*ms, w.elect)
	w.slots.begin()
	w.scenario.start(w)
	w.after(simFaults, w.heal)
	for len(w.queue.heap) > 0 && w.err == nil {
		e := w.queue.pop()
		if e.at > simLength {
			break
		}
		w.now = e.at
		e.do()
	}
	if w.err == nil {
		w.slots.checkRecovered()
	}
	if w.err == nil {
		w.slots.audit()
	}
	return w.err
}

func (w *world) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf("seed %d at %d.%03d s: %s", w.seed, w.now/second, w.now%second/ms, fmt.Sprintf(format, args...))
	}
}

func (w *world) after(d int64, do func()) { w.queue.push(w.now+d, do) }

// every calls do at intervals of d, with 10% jitter.
func (w *world) every(d int64, do func()) {
	w.after(w.between(d*9/10, d*11/10), func() {
		do()
		w.every(d, do)
	})
}

func (w *world) between(low, high int64) int64 {
	if high <= low {
		return low
	}
	return low + w.rng.Int64N(high-low)
}

func (w *world) chance(p float64) bool { return w.rng.Float64() < p }

// exponential returns an exponentially distributed random duration with mean d.
func (w *world) exponential(d int64) int64 { return int64(w.rng.ExpFloat64() * float64(d)) }

func (w *world) node(id NodeID) *simNode {
	for _, n := range w.nodes {
		if n.id == id {
			return n
		}
	}
	return nil
}
