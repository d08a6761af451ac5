package node

import (
	"fmt"
	"strconv"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/cluster/slotstore"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/state"
)

// clusterAdapter adapts cluster.Node to commands.Cluster.
type clusterAdapter struct {
	*cluster.Node

	mode string
	name string
}

// Nodes implements commands.Cluster.
func (c clusterAdapter) Nodes() []commands.NodeInfo { return nodeInfos(c.Members(), c.slots) }

// nodeInfos describes members. owned returns the number of slots of the member with an ID.
func nodeInfos(members []cluster.Member, owned func(id string) int) (nodes []commands.NodeInfo) {
	for _, m := range members {
		seen := adminMember(m, owned(m.ID))
		nodes = append(nodes, commands.NodeInfo{
			Name: m.Name, ID: m.ID, Addr: m.Addr, BusAddr: m.BusAddr,
			Role: seen.Role(), State: stateOf(m), Slots: int(seen.Slots), Epoch: m.Epoch,
		})
	}
	return nodes
}

func stateOf(m cluster.Member) string {
	switch {
	case !m.Alive:
		return activity.StateUnreachable
	case m.Draining():
		return activity.StateDraining
	}
	return activity.StateAlive
}

// Change implements commands.Cluster.
func (c clusterAdapter) Change(change commands.NodeChange, name string, done func(error)) {
	switch change {
	case commands.NodeAdd:
		c.Add(name, done)
	case commands.NodeRemove:
		c.Remove(name, done)
	case commands.NodePromote:
		c.Promote(name, done)
	case commands.NodeDrain, commands.NodeUndrain:
		c.SetDrain(name, change == commands.NodeDrain, done)
	case commands.NodeForceWithdraw:
		c.ForceWithdraw(name, done)
	default:
		done(fmt.Errorf("change %d is unknown", change))
	}
}

// standalone reports whether the node runs alone, without a bus (the connections between nodes).
// The node then owns all slots, although the Raft log assigns none.
func (c clusterAdapter) standalone() bool { return c.BusAddr() == "" }

// slots returns how many slots a member owns.
func (c clusterAdapter) slots(id string) int {
	if c.standalone() {
		return state.Slots
	}
	return c.Owned(id)
}

// Slots implements commands.Cluster. A standalone node owns all slots.
func (c clusterAdapter) Slots() []commands.SlotRange {
	if c.standalone() {
		return []commands.SlotRange{{First: 0, Last: state.Slots - 1, Owner: c.name, Version: decide.StandaloneVersion}}
	}
	return slotRanges(c.Node.Slots())
}

func slotRanges(all []cluster.SlotRange) (ranges []commands.SlotRange) {
	for _, r := range all {
		ranges = append(ranges, commands.SlotRange{First: r.First, Last: r.Last, Owner: r.Owner.Name, Replica: r.Replica, Version: r.Owner.Version})
	}
	return ranges
}

// Status implements commands.Cluster.
func (c clusterAdapter) Status() []commands.Field {
	fields := []commands.Field{{Name: "mode", Value: c.mode}}
	for _, f := range c.Node.Status() {
		fields = append(fields, commands.Field(f))
	}
	return append(fields, commands.Field{Name: "slots_owned", Value: strconv.Itoa(c.slots(c.ID()))})
}

// nodeChanges returns ops.Core.NodeChanges.
func nodeChanges(c commands.Cluster) map[string]ops.NodeChange {
	with := func(change commands.NodeChange) ops.NodeChange {
		return func(name string, done func(error)) { c.Change(change, name, done) }
	}
	return map[string]ops.NodeChange{
		"drain":   with(commands.NodeDrain),
		"undrain": with(commands.NodeUndrain),
		"remove":  with(commands.NodeRemove),
	}
}

// standaloneOwnership is decide.Standalone for a node whose buckets come from the disk.
type standaloneOwnership struct {
	decide.Standalone

	slots *slotstore.Store
}

// Serve implements decide.Ownership. During the start, it waits until the slot is loaded.
func (o standaloneOwnership) Serve(slot uint16) (version uint64, ok bool) {
	o.slots.Load(slot)
	return o.Standalone.Serve(slot)
}

// clusterOwnership implements decide.Ownership for a member, which owns the slots that the
// cluster has assigned to it.
type clusterOwnership struct{ *cluster.Node }

// Owner implements decide.Ownership.
func (o clusterOwnership) Owner(slot uint16) string { return o.Node.Owner(slot).Name }

// diskAdapter adapts a Persister to commands.Persistence.
type diskAdapter struct {
	*slotstore.Persister

	sync string // the value of --sync
}

// Saved implements commands.Persistence.
func (d diskAdapter) Saved() commands.SaveInfo {
	s := d.Stats()
	info := commands.SaveInfo{
		Sync: d.sync, Records: s.JournalRecords, Bytes: s.JournalBytes,
		Saves: s.Saves, Failures: s.Failures, Damaged: s.Corrupt,
		LastSave: s.LastSave, LastSaveFail: s.SaveErr != nil, SinceLast: s.RecordsSinceSave,
	}
	if s.JournalErr != nil {
		info.Stopped = s.JournalErr.Error()
	}
	return info
}

// syncsOf returns a function that reports the longer waits of the journal and the Raft log, which may be on two disks.
func syncsOf(journal *slotstore.Persister, raftLog *disktime.Timer) func() activity.Syncs {
	return func() activity.Syncs {
		s := journal.Syncs()
		s.Usual = max(s.Usual, raftLog.Usual())
		s.Waiting = max(s.Waiting, raftLog.Waiting())
		return s
	}
}

// diskMetrics describes the disk for the admin server.
func diskMetrics(p *slotstore.Persister) admin.Disk {
	s := p.Stats()
	return admin.Disk{
		Loading:        p.Loading() != nil,
		Stopped:        s.Stopped,
		WrittenBuckets: uint64(s.JournalRecords), WrittenBytes: uint64(s.JournalBytes),
		Syncs: uint64(s.Syncs), Saves: uint64(s.Saves), Failures: uint64(s.Failures), Damaged: uint64(s.Corrupt),
	}
}
