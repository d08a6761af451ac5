package admin

import (
	"sync"
	"time"
)

// latencyMarks is the number of readings that span a minute.
const latencyMarks = 61

// samples keeps this node's decision times of the last minute.
type samples struct {
	mu    sync.Mutex
	marks []Histogram // one for each second, oldest first
}

// keepHistory reads the node's statistics once per second until the server stops.
func (s *Server) keepHistory() {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		snapshot := s.cfg.Node.Snapshot()
		s.history.add(&snapshot.Latency)
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (h *samples) add(latency *Histogram) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.marks = append(h.marks[max(len(h.marks)+1-latencyMarks, 0):], *latency)
}

// lastMinute returns what the histogram now has gained in the last minute.
func (h *samples) lastMinute(now *Histogram) Histogram {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.marks) == 0 {
		return Histogram{}
	}
	return now.since(&h.marks[0])
}
