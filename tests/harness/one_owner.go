package harness

import (
	"sync"

	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/internal/base/invariant"
	"github.com/rlserver/rlserver/state"
)

// The check of a ServedFolder finds two owners only after a test. Simulated nodes share a process, so a build with
// assertions can stop the second owner in the act.

// claimsByFolder maps each ServedFolder to the *claims of its nodes.
var claimsByFolder sync.Map //nolint:gochecknoglobals // nodes know their cluster only by that folder

// claims are what the running nodes of a simulated cluster may serve.
type claims struct {
	mu  sync.Mutex
	all []*claim
}

// claim is what one process of a node may serve.
type claim struct {
	node     string
	now      func() int64
	until    int64               // the end of its lease
	versions [state.Slots]uint64 // 0 for a slot that it does not serve
}

func (c *claim) hasLease() bool { return c.now() < c.until }

// assertOneOwner makes a node's observer panic when the node may serve a slot that another node of the folder may serve
// too. now is the node's clock for leases.
func assertOneOwner(observer *cluster.Serving, folder, node string, now func() int64) (ended func()) {
	found, _ := claimsByFolder.LoadOrStore(folder, &claims{})
	shared, _ := found.(*claims)
	own, record := &claim{node: node, now: now}, *observer
	shared.change(func() { shared.all = append(shared.all, own) })
	observer.Slot = func(slot uint16, version uint64, serves bool) {
		record.Slot(slot, version, serves)
		shared.change(func() {
			if serves {
				own.versions[slot] = version
				shared.assertAlone(own, int(slot))
			} else if own.versions[slot] == version {
				own.versions[slot] = 0
			}
		})
	}
	observer.Lease = func(until int64) {
		record.Lease(until)
		shared.change(func() {
			isNew := !own.hasLease()
			if own.until = until; isNew && own.hasLease() {
				for slot := range own.versions {
					shared.assertAlone(own, slot)
				}
			}
		})
	}
	return func() { shared.change(func() { own.until = 0 }) }
}

func (c *claims) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

// assertAlone panics if own and another claim both let their nodes serve a slot.
func (c *claims) assertAlone(own *claim, slot int) {
	serves := func(one *claim) bool { return one.versions[slot] != 0 && one.hasLease() }
	if !serves(own) {
		return
	}
	for _, other := range c.all {
		if other != own && serves(other) {
			invariant.Hold(false, "%s starts to serve slot %d under version %d, while %s serves it under version %d",
				own.node, slot, own.versions[slot], other.node, other.versions[slot])
		}
	}
}
