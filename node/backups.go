package node

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/rlserver/rlserver/cluster/slotstore"
	"github.com/rlserver/rlserver/ops"
	"github.com/rlserver/rlserver/snapshot/backup"
)

// openBackups sets n.backups, and lets the members read and restore this node's slots.
func (n *Node) openBackups(ownership slotstore.Ownership) {
	if n.gateway != nil {
		n.backups = gatewayBackups{}
		return
	}
	owner := slotstore.NewBackupOwner(n.persister, ownership, n.prepareRestore, rand.Uint64())
	n.member.Backups().Serve(owner.Answer)
	n.backups = slotstore.Backup{Members: n.member.Backups()}
}

// prepareRestore precedes the restore of buckets on their owner. They are compared in the schedules of their clients,
// which the same restore may just have changed.
func (n *Node) prepareRestore() error {
	_, err := ops.Wait(context.Background(), n.member.Policies().Latest)
	return err
}

// gatewayBackups refuses backups, because a gateway may only forward requests to the members.
type gatewayBackups struct{ backup.Cluster }

// Check implements backup.Cluster.
func (gatewayBackups) Check() error {
	return errors.New("a gateway can neither back up nor restore: send this to any member of the cluster")
}

// lastBackupFile is the note with nodeStats.lastBackup.
const lastBackupFile = "last-backup"

// noteBackup implements ops.Core.NoteBackup.
func (n *Node) noteBackup() {
	now := uint64(n.now() / int64(time.Second))
	n.stats.lastBackup.Store(now)
	n.saveNote(lastBackupFile, now, "after a restart, the metrics will lack the time of the last backup")
}
