package decide

import "github.com/rlserver/rlserver/state"

// Flush resets all keys of Allow, and returns their number and all slots. It fails unless this node serves every slot,
// before and afterwards, and may reset quotas in them.
func (e *Engine) Flush() (n int64, slots []uint16, _ error) {
	if len(e.servedSlots()) < state.Slots {
		return 0, nil, Errorf(ErrInvalid, "this node does not serve all slots, so it cannot reset all keys; "+
			"nothing was changed; list the keys of each node with SCAN, and reset them with DEL")
	}
	for slot := range uint16(state.Slots) {
		if err := e.node.CheckQuotaReset(slot); err != nil {
			return 0, nil, operationError(err, true)
		}
	}
	n = e.cfg.Store.Flush()
	e.DeleteAllDenials()
	slots = e.servedSlots()
	if len(slots) < state.Slots {
		return n, nil, Errorf(ErrOutcomeUnknown, "outcome unknown: a slot has moved, and may have kept its keys")
	}
	return n, slots, nil
}

func (e *Engine) servedSlots() (served []uint16) {
	for slot := range uint16(state.Slots) {
		if e.Serves(slot) {
			served = append(served, slot)
		}
	}
	return served
}
