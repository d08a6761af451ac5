package replay

import (
	"time"

	"github.com/rlserver/rlserver/limit"
)

// Candidate is what a policy with only a limit and a window would deny.
type Candidate struct {
	Window        string `json:"window"`
	Limit         int64  `json:"limit"`
	Denied        int64  `json:"denied"`
	DeniedClients int64  `json:"denied_clients"`

	spec    limit.Spec
	denials timeline
}

type window struct {
	name   string
	length time.Duration
	lowest int64 // limit
}

var windows = [...]window{{"second", time.Second, 1}, {"minute", time.Minute, 10}, {"hour", time.Hour, 100}}

// factors lead from the lowest limit of a window to its candidates.
var factors = [...]int64{1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000}

// ladder holds the candidates of one window.
type ladder [len(factors)]Candidate

type candidates [len(windows)]ladder

// maxUndecided is the most requests of a client that wait for their decisions.
const maxUndecided = 64

// clientWindow is a client's state for one ladder. A run of requests ends with a pause of a whole window,
// which fills every bucket. Most runs are too short to reach most limits, so requests are decided late.
// That saves a third of the CPU time and half of the memory on a million lines of the benchmark's log.
type clientWindow struct {
	undecided []int64                     // times
	buckets   *[len(factors)]limit.Bucket // nil if all requests of the run are undecided
	denied    [len(factors)]bool

	current, peak int64 // requests in one window of the clock: in the latest, and the most
}

func newCandidates() *candidates {
	var all candidates
	for w, window := range windows {
		for i, factor := range factors {
			units, length := window.lowest*factor, int64(window.length)
			spec := limit.Spec{Limit: units, Burst: units, Window: length}
			all[w][i] = Candidate{Window: limit.FormatWindow(length), Limit: units, spec: spec}
		}
	}
	return &all
}

func (all *candidates) add(c *client, now int64) {
	if c.windows == nil {
		c.windows = new([len(windows)]clientWindow)
	}
	for w := range all {
		all[w].add(&c.windows[w], now)
	}
}

func (all *candidates) endRuns(clients map[string]*client) {
	for _, c := range clients {
		for w := range all {
			all[w].endRun(&c.windows[w])
		}
	}
}

func (l *ladder) add(c *clientWindow, now int64) {
	length := l[0].spec.Window
	var previous int64
	if n := len(c.undecided); n > 0 {
		previous = c.undecided[n-1]
	}
	if now/length != previous/length {
		c.current = 0
	}
	c.current++
	c.peak = max(c.peak, c.current)

	switch {
	case now-previous >= length:
		l.endRun(c)
	case len(c.undecided) == maxUndecided:
		if c.buckets == nil {
			c.buckets = new([len(factors)]limit.Bucket)
		}
		l.decide(c)
	}
	c.undecided = append(c.undecided, now)
}

func (l *ladder) endRun(c *clientWindow) {
	l.decide(c)
	c.buckets = nil
}

// decide decides the waiting requests of c. Without c.buckets, they must be a whole run.
func (l *ladder) decide(c *clientWindow) {
	for i := range l {
		candidate, bucket := &l[i], &limit.Bucket{}
		if c.buckets != nil {
			bucket = &c.buckets[i]
		} else if int64(len(c.undecided)) <= candidate.Limit {
			break
		}
		before := candidate.Denied
		for _, now := range c.undecided {
			d, _ := limit.Decide(candidate.spec, candidate.spec, bucket, now, limit.Request{Cost: 1})
			if d.Allowed == 0 {
				candidate.Denied++
				candidate.denials.add(now)
			}
		}
		if candidate.Denied > before && !c.denied[i] {
			c.denied[i] = true
			candidate.DeniedClients++
		}
	}
	c.undecided = c.undecided[:0]
}

// shown returns the candidates up to the first that denies nobody.
func (l *ladder) shown() []Candidate {
	for i := range l {
		if l[i].Denied == 0 {
			return l[:i+1]
		}
	}
	return l[:]
}
