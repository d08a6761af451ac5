package history

// Store reads a cluster's history and undoes changes. Its methods do not block, and call done once, from any
// goroutine. Its errors are those of policy.RecordStore.
type Store interface {
	// View returns this node's copy, which may be behind the cluster's.
	View() *View
	// Latest calls done with a view that includes every write that has finished, and this node's resets.
	Latest(done func(*View, error))
	// Undo applies the edits of the Plan for the change of, all or none. id is that of the new change.
	Undo(origin Origin, of uint64, edits []Edit, done func(id uint64, err error))
	// Forget calls Log.Forget on every member.
	Forget(id uint64, done func(error))
}

// View is the history with the state that resulted from it.
type View struct {
	State
	Log Log
}
