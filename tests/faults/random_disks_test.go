package faults_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// badDisk is a period in which each sync of a node took that long.
type badDisk struct {
	stay

	syncTime time.Duration
}

// syncsBetweenWrites is the most syncs that delay a write of the journal: the last step of a snapshot has that many.
const syncsBetweenWrites = 4

// slowDisk gives a node a slow disk, until the links heal or the node ends. The next event comes before or after a
// leader with that disk has handed over.
func (r *randomRun) slowDisk() {
	r.spoilDisk(pick(r.random, []time.Duration{150 * time.Millisecond, 400 * time.Millisecond}))
	<-time.After(2*time.Second + time.Duration(r.random.Int64N(int64(8*time.Second))))
}

// hangDisk lets a node's disk hang until it recovers, the node is killed, or the node gives up after five seconds.
func (r *randomRun) hangDisk() {
	n := r.spoilDisk(harness.Hangs)
	ending, wait := r.random.IntN(3), time.Duration(r.random.Int64N(int64(4*time.Second)))
	switch ending {
	case 0:
		<-time.After(wait)
		r.note("the disk of %s recovers", n.Name)
		r.cure()
	case 1:
		<-time.After(wait)
		r.end(n, syscall.SIGKILL)
	default:
		r.awaitGivingUp(n)
	}
}

// awaitGivingUp treats the exit of a node with a hanging disk as a crash. A node that gets no entries is killed.
func (r *randomRun) awaitGivingUp(n *harness.Node) {
	select {
	case <-time.After(8 * time.Second):
		r.end(n, syscall.SIGKILL)
	case <-n.Exited:
		r.note("%s has ended: %v", n.Name, n.Err)
		if !strings.Contains(fmt.Sprint(n.Err), "the disk has not answered") {
			r.t.Errorf("%s has ended by itself: %v", n.Name, n.Err)
		}
		r.down[n] = true
		r.history.record(func() {
			r.history.absences = append(r.history.absences, stay{period{time.Now(), never()}, n.Name})
			r.history.crashes = append(r.history.crashes, stay{instant(time.Now()), n.Name})
		})
	}
}

// spoilDisk ends the other faults, and sets the time of the syncs of one node, until r.cure is called.
func (r *randomRun) spoilDisk(syncTime time.Duration) *harness.Node {
	r.healLinks()
	r.restartAll()
	r.awaitSurvey()
	n, h := pick(r.random, r.wanted()), &r.history
	r.note("each sync of %s takes %s", n.Name, syncTime)
	disk, exited, i := n.Disk(), n.Exited, len(h.badDisks)
	h.record(func() { h.badDisks = append(h.badDisks, badDisk{stay{period{time.Now(), never()}, n.Name}, syncTime}) })
	disk.SetSyncTime(syncTime)
	cure := func() {
		disk.SetSyncTime(0)
		h.record(func() { h.badDisks[i].to = earlier(h.badDisks[i].to, time.Now()) })
	}
	r.cure = cure
	r.traffic.running.Go(func() {
		select {
		case <-exited:
			cure()
		case <-r.traffic.stopped:
		}
	})
	return n
}

// diskBad reports whether a disk was slow or hanging during p, or its node may not have caught up with the Raft log.
func (h *history) diskBad(p period) bool {
	p.from = p.from.Add(-reconnectsWithin)
	return slices.ContainsFunc(h.badDisks, func(bad badDisk) bool { return bad.overlaps(p) })
}

// unsavedAt returns the time whose changes a crash may have taken from the node's disk.
func (h *history) unsavedAt(crash stay) period {
	p := period{crash.from.Add(-unsaved), crash.from}
	for _, bad := range h.badDisks {
		if bad.node == crash.node && bad.overlaps(p) {
			heldUpSince := later(bad.from, earlier(bad.to, crash.from).Add(-syncsBetweenWrites*bad.syncTime))
			p.from = earlier(p.from, heldUpSince.Add(-unsaved))
		}
	}
	return p
}

// savedAfter returns the time after which no crash has taken a change of t from a disk.
func (h *history) savedAfter(t time.Time) time.Time {
	saved := t.Add(unsaved)
	for _, crash := range h.crashes {
		if h.unsavedAt(crash).overlaps(instant(t)) {
			saved = later(saved, crash.to)
		}
	}
	return saved
}

// loggedAfter returns t, or if a disk is bad then, the time by which its node has the Raft log of t.
func (h *history) loggedAfter(t time.Time) time.Time {
	const syncs = 6 // of three writes: the one in progress, the leader's entry, and a new leader's first one
	for _, bad := range h.badDisks {
		if bad.overlaps(instant(t)) {
			return earlier(bad.to, t.Add(syncs*bad.syncTime)).Add(spreadsWithin)
		}
	}
	return t
}
