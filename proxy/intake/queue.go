package intake

import (
	"context"
	"sync"
)

// queue lets goroutines go on in batches, in the order of their arrival, with a pause before each batch.
type queue struct {
	size  int // of a batch
	pause func()

	mu     sync.Mutex
	last   chan struct{} // closed when the last batch may go
	joined int           // the goroutines of that batch so far
}

func newQueue(size int, pause func()) *queue {
	q := &queue{size: size, pause: pause, last: make(chan struct{})}
	close(q.last)
	return q
}

// wait returns when the caller's batch may go, or when ctx has ended. The first of a batch ignores ctx, because
// the others depend on it.
func (q *queue) wait(ctx context.Context) {
	q.mu.Lock()
	previous := q.last
	if q.joined == q.size {
		q.last, q.joined = make(chan struct{}), 0
	}
	q.joined++
	own := q.last
	q.mu.Unlock()

	if own != previous {
		<-previous
		q.pause()
		close(own)
	}
	select {
	case <-own:
	case <-ctx.Done():
	}
}

// busy reports whether goroutines are waiting.
func (q *queue) busy() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	select {
	case <-q.last:
		return false
	default:
		return true
	}
}
