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

func (n *Node) saveNote(file string, number uint64) error {
	if n.member == nil {
		return nil
	}
	text := n.member.Standing().Cluster + " " + strconv.FormatUint(number, 10)
	return os.WriteFile(filepath.Join(n.cfg.Cluster.Dir, file), []byte(text), 0o600)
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
	w.past.Store(n.loadGivenUp())
	n.tasks.Go(func() {
		for ctx.Err() == nil {
			total := n.cluster.Risks().GivenUp
			if total > w.past.Load() && w.advance(total, n.activity.Gather(ctx).GivenUpPast(), n.now()) {
				n.saveGivenUp(w.past.Load())
			}
			background.Sleep(ctx, givenUpEvery)
		}
	})
}

// loadGivenUp returns what saveGivenUp has saved for this cluster, or else 0, which at worst repeats a finding.
func (n *Node) loadGivenUp() uint64 {
	if past := n.loadNote(givenUpFile); past <= n.cluster.Risks().GivenUp {
		return past
	}
	return 0
}

func (n *Node) saveGivenUp(past uint64) {
	if err := n.saveNote(givenUpFile, past); err != nil {
		n.log.Warn("after a restart, the status may report counts that were given up long ago", "err", err)
	}
}
