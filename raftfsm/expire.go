package raftfsm

import (
	"context"
	"errors"
	"sync"

	"github.com/rlserver/rlserver/policy"
)

// maxExpiredPerRound limits how many policies one round of maintenance deletes.
const maxExpiredPerRound = 256

func (n *Node) past() int64 {
	if n.cfg.Past == nil {
		return n.cfg.Now().UnixNano()
	}
	return n.cfg.Past()
}

// deleteExpired deletes temporary policies whose time is over. They already match no request, so
// this only frees their names and memory. Each deletion requires the version that has expired, so a
// policy that is renewed in the meantime stays.
func (n *Node) deleteExpired(ctx context.Context) error {
	var expired []*policy.Rule
	now := n.past()
	for r := range n.View().Policies.Temporary() {
		if !r.Expired(now) || len(expired) == maxExpiredPerRound {
			break
		}
		expired = append(expired, r)
	}
	if len(expired) > 0 && n.store.room.check(0) != nil {
		return nil //nolint:nilerr // the deletions can wait for disk space, and boundLog reports its lack
	}
	// Propose concurrently, so that Raft writes the entries to disk together.
	errs := make([]error, len(expired))
	var proposals sync.WaitGroup
	for i, r := range expired {
		proposals.Go(func() { _, errs[i] = n.Propose(ctx, PolicyDelete{r.Name, &r.Version}) })
	}
	proposals.Wait()
	for _, err := range errs {
		if _, renewed := errors.AsType[*policy.VersionError](err); err != nil && !renewed {
			return err
		}
	}
	return nil
}

// deleteEndedGrants deletes grants that no longer count. That frees their memory.
func (n *Node) deleteEndedGrants(ctx context.Context) (err error) {
	now := n.past()
	for first := range n.View().Policies.Records().AllGrants() {
		if first.End <= now && n.store.room.check(0) == nil {
			_, err = n.Propose(ctx, grantsExpire{now})
		}
		break
	}
	return err
}
