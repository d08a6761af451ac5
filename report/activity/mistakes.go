package activity

import (
	"maps"
	"slices"
	"sync"
)

const (
	// lastingSteps is the number of recent steps that must have mistakes.
	lastingSteps = 3
	// highFraction is the least fraction of a route's requests that must be mistakes.
	highFraction = 0.1
	// maxCause is the length in bytes of the longest Mistake.Cause.
	maxCause = 300
)

// Mistake counts the requests of about the last minute that one route of a node did not decide, because the
// configurations of caller and server do not fit.
type Mistake struct {
	Route           string
	Cause           string // of the latest
	Count, Requests uint64 // Requests includes Count
}

// Mistakes remembers a node's recent mistakes. It is safe for concurrent use.
type Mistakes struct {
	// Requests returns the number of all requests of a route so far.
	Requests func(route string) uint64

	mu      sync.Mutex
	byRoute map[string]*routeMistakes
}

type routeMistakes struct {
	cause string
	steps []mistakeStep // only those with mistakes, oldest first
}

type mistakeStep struct {
	number         int64
	count          uint64
	requestsBefore uint64 // when its first mistake happened
}

// Add counts a mistake. There must be only a few routes.
func (m *Mistakes) Add(route, cause string, now int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byRoute == nil {
		m.byRoute = map[string]*routeMistakes{}
	}
	r := m.byRoute[route]
	if r == nil {
		r = new(routeMistakes)
		m.byRoute[route] = r
	}
	if number := now / int64(Step); len(r.steps) == 0 || r.steps[len(r.steps)-1].number < number {
		r.expire(now)
		r.steps = append(r.steps, mistakeStep{number: number, requestsBefore: m.Requests(route)})
	}
	r.steps[len(r.steps)-1].count++
	r.cause = cause[:min(len(cause), maxCause)]
}

func (r *routeMistakes) expire(now int64) {
	r.steps = slices.DeleteFunc(r.steps, func(s mistakeStep) bool { return s.number < now/int64(Step)-recentSteps })
}

// Lasting returns the mistakes that have lasted, and that are a high fraction of their route's requests.
func (m *Mistakes) Lasting(now int64) (all []Mistake) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, route := range slices.Sorted(maps.Keys(m.byRoute)) {
		r := m.byRoute[route]
		if r.expire(now); len(r.steps) < lastingSteps {
			continue
		}
		found := Mistake{Route: route, Cause: r.cause}
		for _, s := range r.steps {
			found.Count += s.count
		}
		// A request counts as a mistake before it counts as answered.
		found.Requests = max(m.Requests(route)-r.steps[0].requestsBefore, found.Count)
		if float64(found.Count) >= highFraction*float64(found.Requests) {
			all = append(all, found)
		}
	}
	return all
}
