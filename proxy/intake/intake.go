// Package intake keeps a node responsive while HTTP and gRPC callers ask more than it can answer.
//
// Go runs goroutines in the order in which they became ready. With thousands of requests under way, a lease or a
// health check would wait behind all of them. So new connections, input and decisions wait in queues, which let
// only a few go at a time. Nothing is refused, because a proxy would let that request pass.
//
// A request whose caller has left by its turn is skipped, and counted.
package intake

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

// The sizes of a batch, for each processor. Each is a few milliseconds of work, because a pause costs as much as
// several requests. Input outruns the gRPC calls, so that a call's cancellation is read before its turn.
const (
	acceptBatch  = 64
	readBatch    = 1
	requestBatch = 128
	callBatch    = 32
)

// Intake holds the queues of one listener. It is safe for concurrent use.
type Intake struct {
	accepts, reads, decisions *queue
	multiplexed               bool
	abandoned, timedOut       atomic.Uint64
}

// New returns an Intake. multiplexed says that a connection carries many requests at once, as with gRPC.
// pause must return after the goroutines that were ready have run, including those whose sockets were.
func New(multiplexed bool, pause func()) *Intake {
	procs := runtime.GOMAXPROCS(0)
	decisionBatch := requestBatch
	if multiplexed {
		decisionBatch = callBatch
	}
	return &Intake{
		accepts:     newQueue(acceptBatch*procs, pause),
		reads:       newQueue(readBatch*procs, pause),
		decisions:   newQueue(decisionBatch*procs, pause),
		multiplexed: multiplexed,
	}
}

// AwaitAccept waits until the listener may accept another connection.
func (in *Intake) AwaitAccept() { in.accepts.wait(context.Background()) }

// Abandoned returns the number of requests whose callers gave up before the answer.
func (in *Intake) Abandoned() uint64 { return in.abandoned.Load() }

// TimedOut returns the part of Abandoned that visitors who leave do not explain: gRPC calls with a timeout, and other
// requests that have waited for httpTimeout.
func (in *Intake) TimedOut() uint64 { return in.timedOut.Load() }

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
