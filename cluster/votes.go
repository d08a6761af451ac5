package cluster

import (
	"context"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// voteWait limits how long a stopping voter waits for its vote to move, counted from when it has
// recorded its stop in the Raft log. It leaves clients a part of the default --drain-timeout.
const voteWait = 4 * time.Second

// awaitVoteMove waits until the leader has given this stopping node's vote to another member. It
// returns at once if no member can take the vote, and at the latest voteWait after since.
func (n *Node) awaitVoteMove(ctx context.Context, since time.Time) {
	for n.raft.VoteMayMove(n.Alive) {
		if ctx.Err() != nil || n.now().Sub(since) > n.scaled(voteWait) {
			n.cfg.Log.Warn("this node stops with its vote, because the vote did not move in time")
			return
		}
		background.Sleep(ctx, pollEvery)
	}
}
