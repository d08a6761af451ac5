package memcluster

import (
	"context"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// ResetClient takes the steps of RL.RESET with POLICY *, and returns the number of buckets that it has changed.
func (n *Node) ResetClient(ctx context.Context, about *policy.Request) (int64, error) {
	var request policy.Request
	if err := n.ValidateCheck(&request, about, limit.Request{}); err != nil {
		return 0, err
	}
	request.Now = n.Engine.Config().Clock()
	view := n.Policies()
	if _, err := decide.Identify(view, &request); err != nil {
		return 0, err
	}
	reset := n.NewReset(n.ClientBuckets(view, &request), false, request.Now)
	if err := n.Ask(ctx, reset.Operations...); err != nil {
		return 0, err
	}
	refilled, err := reset.ClientResult()
	return int64(len(refilled)), err
}
