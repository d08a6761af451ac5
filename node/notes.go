package node

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// A note is a file in a member's --dir with one number, which the node can do without. See DESIGN.md.

// loadNote returns what saveNote has saved for this cluster, or else 0.
func (n *Node) loadNote(file string) uint64 {
	if n.member == nil {
		return 0
	}
	text, _ := os.ReadFile(filepath.Join(n.cfg.Cluster.Dir, file))
	cluster, digits, _ := strings.Cut(string(text), " ")
	number, err := strconv.ParseUint(digits, 10, 64)
	if err != nil || cluster != n.member.Standing().Cluster {
		return 0
	}
	return number
}

// saveNote logs warning if it fails.
func (n *Node) saveNote(file string, number uint64, warning string) {
	if n.member == nil {
		return
	}
	text := n.member.Standing().Cluster + " " + strconv.FormatUint(number, 10)
	if err := os.WriteFile(filepath.Join(n.cfg.Cluster.Dir, file), []byte(text), 0o600); err != nil {
		n.log.Warn(warning, "err", err)
	}
}

const (
	givenUpFor   = time.Hour // how long counts that were given up stay a finding
	givenUpEvery = 10 * time.Second
	givenUpFile  = "given-up" // in --dir; see DESIGN.md
)

// givenUpWatch ends the finding about counts that were given up. The Raft log has their total but no times, so each
// loss counts as new until some node has known it for givenUpFor.
type givenUpWatch struct {
	past atomic.Uint64 // the part of the total that is no longer a finding

	seen   uint64 // the last total
	seenAt int64  // when it was first seen
}

// advance takes the cluster's total, and the part of it that is past for other nodes. It reports whether w.past has risen.
func (w *givenUpWatch) advance(total, past uint64, now int64) bool {
	if total != w.seen {
		w.seen, w.seenAt = total, now
	}
	if now-w.seenAt >= int64(givenUpFor) {
		past = total
	}
	if past <= w.past.Load() {
		return false
	}
	w.past.Store(past)
	return true
}

// watchGivenUp keeps n.stats.givenUp current until ctx ends. The node must have joined its cluster.
func (n *Node) watchGivenUp(ctx context.Context) {
	w := &n.stats.givenUp
	if past := n.loadNote(givenUpFile); past <= n.cluster.Risks().GivenUp { // 0 at worst repeats a finding
		w.past.Store(past)
	}
	n.tasks.Go(func() {
		for ctx.Err() == nil {
			total := n.cluster.Risks().GivenUp
			if total > w.past.Load() && w.advance(total, n.activity.Gather(ctx).GivenUpPast(), n.now()) {
				n.saveNote(givenUpFile, w.past.Load(), "after a restart, the status may report counts that were given up long ago")
			}
			background.Sleep(ctx, givenUpEvery)
		}
	})
}
