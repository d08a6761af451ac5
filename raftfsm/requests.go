package raftfsm

import (
	"maps"
	"slices"
)

// maxRequests is the number of request results kept to detect retries. It covers more than a minute
// at 1,000 writes per second.
const maxRequests = 65_536

// requests keeps the results of the latest requests, so that a retry gets the original result and
// is not applied again.
type requests struct {
	results map[RequestID]Result
	order   []RequestID // ring buffer of the ids, in insertion order
	oldest  int         // position of the oldest id in the ring buffer
}

func newRequests() requests { return requests{results: map[RequestID]Result{}} }

func (r *requests) add(id RequestID, result Result) {
	if len(r.order) < maxRequests {
		r.order = append(r.order, id)
	} else {
		delete(r.results, r.order[r.oldest])
		r.order[r.oldest] = id
		r.oldest = (r.oldest + 1) % maxRequests
	}
	r.results[id] = result
}

func (r *requests) clone() requests {
	return requests{results: maps.Clone(r.results), order: slices.Clone(r.order), oldest: r.oldest}
}

// all returns the request ids, oldest first.
func (r *requests) all() []RequestID { return slices.Concat(r.order[r.oldest:], r.order[:r.oldest]) }

func (s *state) saveRequests(write func([]byte)) {
	writeChunks(write, slices.Values(s.requests.all()), func(b []byte, id RequestID) []byte {
		result := s.requests.results[id]
		return result.Append(append(b, id[:]...))
	})
}

func (s *state) restoreRequests(d *decoder) {
	for range d.Count() {
		s.requests.add(d.requestID(), readResult(d))
	}
}
