package fitness

import (
	"slices"
	"time"
)

// HomeAfter is the default of Cluster.HomeAfter. Callers that change nodes every ten seconds cannot fill it, even
// with the five rounds over which traffic is measured.
const HomeAfter = 30 * time.Second

// Each pair has a gap, so that a home does not come and go at one load.
const (
	shareToClaim, shareToStay   = 0.8, 2.0 / 3 // of all requests
	memoryToClaim, memoryToStay = 0.4, 0.5     // of the least --max-memory
	cpuToClaim, cpuToStay       = 0.6, 0.75    // of what the process can get

	leastRate = 10              // requests per second, below which it does not matter where the slots are
	homeRest  = 5 * time.Minute // after a member has given up being the home for lack of room
)

// Homing is what the judging member should do about the home; see "The home" in cluster/DESIGN.md.
type Homing struct {
	Claim  bool
	Resign string // why it should stop being the home, or ""
	// Rank is 1 if callers that can choose should ask this member, 2 if they should ask it next, and otherwise 0.
	Rank int

	gathered, scattered, strained streak
	restsUntil                    time.Time
}

// judgeHome decides only about the judging member.
func (j *Judgment) judgeHome(c *Cluster, before *Homing, now time.Time) {
	h := &j.Home
	*h = Homing{gathered: before.gathered, scattered: before.scattered, strained: before.strained, restsUntil: before.restsUntil}
	self, own, all := c.member(c.ID), c.own(), c.homeLoad()
	isHome, patience := c.Home == c.ID, c.scaled(c.HomeAfter)
	share := own.Traffic.Asked / all.requests

	isSlow := c.suspect().ID == c.ID
	isWell := self.Takes && !isSlow && c.diskVerdict(own.Syncs).Cause == "" // each handover waits for the disk
	mayClaim := !isHome && isWell && c.NoHome == "" && all.fits(memoryToClaim) && !now.Before(h.restsUntil)
	draws := share >= shareToClaim && own.Traffic.Forwarded >= leastRate
	h.Claim = h.gathered.observe(self, mayClaim && draws && own.CPU.within(cpuToClaim), now) >= patience

	isLeft := all.complete && all.requests >= leastRate && share < shareToStay
	scatteredFor := h.scattered.observe(self, isHome && isLeft, now)
	// A slow home works more than the others, which would keep the leader from draining it.
	isStrained := isSlow || !own.CPU.within(cpuToStay)
	strainedFor := h.strained.observe(self, isHome && isStrained, now)
	switch {
	case !isHome:
	case c.NoHome != "":
		h.Resign = c.NoHome
	case float64(own.Memory) > memoryToStay*all.leastMemory:
		h.Resign, h.restsUntil = "its buckets need over half of --max-memory", now.Add(homeRest)
	case strainedFor >= c.scaled(drainAfter):
		h.Resign, h.restsUntil = "it is slow, or short of CPU", now.Add(homeRest)
	case scatteredFor >= 2*patience: // callers that have moved to one member make that the home first
		h.Resign = "the callers ask other nodes"
	}
	h.Rank = c.rank(all, mayClaim)
}

// rank returns Homing.Rank. Without a home, the first member by name draws the callers if it may become one.
// Callers that choose are sent apart early, because that relieves a home without a handover.
func (c *Cluster) rank(all homeLoad, mayClaim bool) int {
	together := c.own().CPU
	together.Used = all.cpu
	first := slices.IndexFunc(c.Members, func(m Member) bool { return m.Takes })
	switch {
	case together.busy():
		return 0
	case c.Home == c.ID:
		return 1
	case c.Heir == c.ID:
		return 2
	case c.Home == "" && mayClaim && c.Members[first].ID == c.ID:
		return 1
	}
	return 0
}

// homeLoad is what a home would have to bear.
type homeLoad struct {
	complete    bool    // every member that accepts slots has reported
	requests    float64 // per second, from all callers and gateways
	cpu         float64 // in cores
	memory      float64 // of all buckets
	leastMemory float64 // the least --max-memory, because any member may inherit the slots
}

func (l homeLoad) fits(fraction float64) bool {
	return l.complete && l.memory <= fraction*l.leastMemory
}

func (c *Cluster) homeLoad() homeLoad {
	all := homeLoad{complete: true, leastMemory: float64(c.own().MaxMemory)}
	withCopies := 0.0
	for _, m := range c.Members {
		r := c.Reports[m.ID]
		if r == nil || r.CPU.Cores == 0 {
			all.complete = all.complete && !m.Takes
			continue
		}
		all.requests += r.Traffic.Asked + r.Traffic.FromGateways
		all.cpu += r.CPU.Used
		withCopies += float64(r.Memory)
		all.memory = max(all.memory, float64(r.Memory), withCopies/2)
		if m.Takes {
			all.leastMemory = min(all.leastMemory, float64(r.MaxMemory))
		}
	}
	return all
}
