package server

import (
	"sync/atomic"
	"time"
)

// pacing is the state with which an event loop notices a slow command, and wakes few threads. Its times are
// nanoseconds since loops.started.
type pacing struct {
	alarmAt atomic.Int64 // when the poller's alarm rings
	wokeAt  int64        // when the last poll returned
	yieldAt int64        // from then on, reschedule is due
}

// slowAfter is the time for which one connection may always occupy its loop. A command that is slow, or
// waits for a lock or the disk, delays the loop's other connections for at most twice as long.
const slowAfter = 2 * time.Millisecond

// postponeAlarm precedes the serving of each connection. It keeps the alarm between one and two slowAfter
// ahead, so the alarm rings only if a connection is slow, or once when the loop becomes idle. A ticker would
// wake a second thread hundreds of times per second.
//
// serveSeq must be odd already. Otherwise a thread that stalls here could miss the ring, and then block unwatched.
func (l *loop) postponeAlarm() {
	if now := l.elapsed(); l.alarmAt.Load()-now < int64(slowAfter) {
		l.alarmAt.Store(now + 2*int64(slowAfter))
		l.poller.setAlarm(2 * slowAfter)
	}
}

// wait returns the next ready connections, or none if the loop has been stopped.
//
// It calls reschedule before a goroutine's first poll. The command that caused the hand-off may have woken
// goroutines on this processor, and during the poll only another thread could run them. It also does so every
// few milliseconds, because the Go runtime takes the processor from a goroutine that was not rescheduled for
// 10 ms, and then checks again some 60 times in quick succession.
func (l *loop) wait() []pollee {
	if l.wokeAt >= l.yieldAt {
		l.yieldAt = l.wokeAt + int64(slowAfter)
		reschedule()
	}
	ready := l.poller.wait()
	l.wokeAt = l.elapsed()
	return ready
}

// watchSlow moves the loop to another goroutine if a connection occupies it when the alarm rings.
func (l *loop) watchSlow() {
	for l.poller.awaitAlarm() {
		// The loop may have begun with another connection since the alarm rang.
		if seq := l.serveSeq.Load(); seq%2 == 1 && l.elapsed() >= l.alarmAt.Load() {
			l.handOff(seq)
		}
	}
}

//nolint:forbidigo // real time is used only for scheduling and affects no decision
func (l *loop) elapsed() int64 { return int64(time.Since(l.loops.started)) }
