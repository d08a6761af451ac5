package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/report/activity"
)

const waitHelp = `It waits until the cluster has a leader, every member is up, ready and fit, and
no slot has to move. Each NODE must be a member by then. Unlike rlserver status,
it ignores problems that a restart does not worsen, such as a refused login.

Example:
  rlserver cluster wait --for 5m n1 n2 n3
`

const waitExits = `
Exit codes:
  0  the cluster has settled
  1  it has not settled in time, or the node cannot be asked
`

func waitForCluster(c *call) action {
	patience := 2 * time.Minute
	c.flags.Var((*config.Duration)(&patience), "for", "maximum `time` to wait")
	return func(ctx context.Context) error {
		if patience <= 0 {
			return fmt.Errorf("--for must be a positive time, such as 2m, got %s", patience)
		}
		err := c.poll(ctx, patience, c.checkSettled)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("interrupted: %w", err)
		}
		return fmt.Errorf("the cluster has not settled within %s: %w", patience, err)
	}
}

// poll calls check at least once, and again until it succeeds, the patience is over or ctx ends. It returns the last result.
func (c *call) poll(ctx context.Context, patience time.Duration, check func(context.Context) error) error {
	for deadline := time.Now().Add(patience); ; {
		err := check(ctx)
		if err == nil || !time.Now().Before(deadline) {
			return err
		}
		select {
		case <-c.tick(watchEvery):
		case <-ctx.Done():
			return err
		}
	}
}

func (c *call) checkSettled(ctx context.Context) error {
	var s adminapi.Status
	if _, err := c.server.decode(ctx, getRequest(statusPath, nil), "nodes", &s); err != nil {
		return err
	}
	if err := whyUnsettled(&s, c.words); err != nil {
		return err
	}
	ready, err := c.server.isReady(ctx, c.server.server)
	if err == nil && !ready {
		return fmt.Errorf("%s is not ready", s.Node)
	}
	return err
}

// whyUnsettled returns nil if the cluster has the wanted members, and can spare one of them for a restart.
func whyUnsettled(s *adminapi.Status, wanted []string) error {
	if s.Mode != "cluster" {
		return fmt.Errorf("--url must be a member of a cluster, but %s has the mode %s", s.Node, s.Mode)
	}
	if s.Leader == "" {
		return errors.New("there is no leader")
	}
	for _, name := range wanted {
		if !slices.ContainsFunc(s.Nodes, func(n adminapi.Node) bool { return n.Name == name && n.Role != adminapi.RoleGateway }) {
			return fmt.Errorf("%s is not a member", name)
		}
	}
	for _, n := range s.Nodes {
		switch {
		case n.Role == adminapi.RoleGateway:
		case n.Unfit != "":
			return fmt.Errorf("%s %s", n.Name, n.Unfit)
		case !n.Alive || n.Figures == nil:
			return fmt.Errorf("%[1]s is down or unreachable: start it, or run rlserver cluster remove %[1]s", n.Name)
		case !n.Serves && n.Slots > 0:
			return fmt.Errorf("%s has no lease", n.Name)
		}
	}
	if s.SlotsToMove > 0 && s.Rebalance == string(activity.RebalanceOn) {
		return fmt.Errorf("%d slots have yet to move", s.SlotsToMove)
	}
	return nil
}
