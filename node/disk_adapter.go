package node

import (
	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/cluster/slotstore"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/base/disktime"
	"github.com/rlserver/rlserver/report/activity"
)

// diskAdapter adapts a Persister to commands.Persistence.
type diskAdapter struct {
	*slotstore.Persister

	sync string // the value of --sync
}

// Saved implements commands.Persistence. It returns the statistics of journal and snapshot writes.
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
