package node

import (
	"github.com/rlserver/rlserver/cluster"
	"github.com/rlserver/rlserver/cluster/slotstore"
	"github.com/rlserver/rlserver/decide"
)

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

// Owner implements decide.Ownership. It returns the name of the member that owns slot.
func (o clusterOwnership) Owner(slot uint16) string { return o.Node.Owner(slot).Name }

// gatewayOwnership implements decide.Ownership for a gateway, which owns no slot.
type gatewayOwnership struct{ *cluster.Gateway }

// MayAnswer implements decide.Ownership. It returns false, because a gateway owns no slots.
func (gatewayOwnership) MayAnswer() bool { return false }

// Holds implements decide.Ownership. It returns false, because a gateway owns no slots.
func (gatewayOwnership) Holds(uint16, uint64) bool { return false }

// Owner implements decide.Ownership. It returns the name of the member that owns slot.
func (o gatewayOwnership) Owner(slot uint16) string { return o.Gateway.Owner(slot).Name }
