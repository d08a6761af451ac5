package node

import (
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/snapshot"
	"github.com/rlserver/rlserver/state"
)

func TestSyncAlwaysWritesBriefCharges(t *testing.T) {
	for sync, want := range map[snapshot.SyncPolicy]bool{snapshot.SyncAlways: true, snapshot.SyncPolicy(time.Second): false} {
		store, err := newBuckets(&config.Config{Sync: sync}, 1<<30, state.ForDisk)
		noError(t, err)
		_, err = store.Decide([]byte("key"), limit.Spec{Limit: 100, Window: 1e9, Burst: 100}, limit.Request{Cost: 1}, 1e18)
		noError(t, err)
		written := false
		store.Changes.ChangedSlots(state.ForDisk, func(uint16) { written = true })
		if written != want {
			t.Errorf("with --sync %v, the journal gets the charge: %t", sync, written)
		}
	}
}
