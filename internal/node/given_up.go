package node

import (
	"sync"
	"time"
)

// givenUpFor is how long counts that were given up stay a finding.
const givenUpFor = int64(time.Hour)

// givenUpWatch notes when the cluster gives up counts, because the Raft log has no times.
type givenUpWatch struct {
	mu         sync.Mutex
	begun      bool
	seen, past uint64 // the last total, and the part of it that is no longer reported
	risenAt    int64
}

// begin sets the total from before this node was ready. Until then, lately returns 0.
func (w *givenUpWatch) begin(total uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begun, w.seen, w.past = true, total, total
}

// lately returns the part of the total that is still a finding.
func (w *givenUpWatch) lately(total uint64, now int64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.begun && total > w.seen {
		w.seen, w.risenAt = total, now
	}
	if now-w.risenAt > givenUpFor {
		w.past = w.seen
	}
	return w.seen - w.past
}
