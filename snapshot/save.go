package snapshot

// saveSlots is the number of slots per step of a requested snapshot. It is small because journal
// writes, and the replies that wait for them, can proceed only between steps.
const saveSlots = 16

// BeginSave starts a snapshot, or continues the one in progress. If an error has stopped the
// journal, BeginSave first tries to restart it. GoOn and Tick write the rest, and Stats.Saves or
// Stats.Failures increases when the snapshot ends. Tick retries an abandoned snapshot later.
func (d *Disk) BeginSave(now int64) error {
	if d.index != nil {
		return errStillLoading
	}
	if d.journal == nil {
		if err := d.checkSpace(d.snapshotBytes); err != nil {
			return err
		}
		d.retryAt = now
		if !d.resume(now) {
			return errNoJournal
		}
	}
	return d.stepCompaction(now, saveSlots)
}

// GoOn writes the next 16 slots (saveSlots) of the snapshot in progress, if any. With a million
// keys, one call takes about half a millisecond.
func (d *Disk) GoOn(now int64) {
	if d.compaction != nil {
		_ = d.stepCompaction(now, saveSlots) // errors are reported through Events and Stats
	}
}
