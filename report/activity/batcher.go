package activity

import (
	"context"
	"sync"
	"time"
)

// batchPause is the time between the end of one report and the start of the next, in nanoseconds.
const batchPause = int64(100 * time.Millisecond)

// Batcher shares the work for a report among callers. It builds one report at a time, and pauses
// for 100 ms (batchPause) after each, however many callers there are. A caller always gets a report
// that was begun after its call.
type Batcher struct {
	build func() Report
	after func(nanos int64, do func())

	mu      sync.Mutex
	waiting []func(Report)
	running bool // a call of run is scheduled or active
}

// NewBatcher returns a Batcher for the reports of build. after must call do on another goroutine,
// after the delay.
func NewBatcher(build func() Report, after func(nanos int64, do func())) *Batcher {
	return &Batcher{build: build, after: after}
}

// Request returns at once, and calls done with the next report. done must not block.
func (b *Batcher) Request(done func(Report)) {
	b.mu.Lock()
	b.waiting = append(b.waiting, done)
	idle := !b.running
	b.running = true
	b.mu.Unlock()
	if idle {
		b.after(0, b.run)
	}
}

func (b *Batcher) run() {
	b.mu.Lock()
	batch := b.waiting
	b.waiting, b.running = nil, len(batch) > 0
	b.mu.Unlock()
	if len(batch) == 0 {
		return
	}
	report := b.build()
	for _, done := range batch {
		done(report)
	}
	b.after(batchPause, b.run)
}

// Gather waits for the next report, whose slices the caller must not modify. If ctx ends first, the report is empty.
func (b *Batcher) Gather(ctx context.Context) Report {
	result := make(chan Report, 1)
	b.Request(func(r Report) { result <- r })
	select {
	case r := <-result:
		return r
	case <-ctx.Done():
		return Report{}
	}
}
