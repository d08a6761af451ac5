package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/rlserver/rlserver/node/config"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/display"
)

const drainWaitHelp = `To watch the slots, the user also needs the right rl.cluster.status. The exit
code is 2 if you interrupt the wait, if no slot has moved for a minute, or if no
node is left to take the slots. The node then goes on draining.
`

const drainHelp = `NODE is a name from rlserver status. The node hands its slots over with their
counts, and keeps running. The command waits until it has no slots. The drain
lasts until rlserver cluster undrain, also across restarts.

` + drainWaitHelp + `
Example:
  rlserver cluster drain n3
`

const undrainHelp = `NODE is a name from rlserver status. Its slots return in the background, which
rlserver cluster watch shows.

Example:
  rlserver cluster undrain n3
`

const removeHelp = `NODE is a name from rlserver status. A running node hands its slots over and
exits, but the leader must be stopped first. Counts that only the disk of a
stopped node has are given up. Remove dead nodes first, to keep a majority.
The command warns first if the remaining cluster cannot lose another voter.
On a terminal, it then asks before it removes a running node.

` + drainWaitHelp + `
Example:
  rlserver cluster remove n3
`

// stalledAfter is how long a command waits for a node of which no slot moves.
const stalledAfter = time.Minute

func drainNode(ctx context.Context, c *call) error {
	// Without the status, or without another node, the wait could only fail.
	if _, err := c.nodeToEmpty(ctx); err != nil {
		return err
	}
	if err := c.changeNode(ctx, "drain"); err != nil {
		return err
	}
	if err := c.awaitNoSlots(ctx); err != nil {
		return c.server.unknownIf(true, err)
	}
	fmt.Fprintf(c.Stdout, "%s is drained, and has no slots.\n", c.words[0])
	return nil
}

func undrainNode(ctx context.Context, c *call) error {
	if err := c.changeNode(ctx, "undrain"); err != nil {
		return err
	}
	fmt.Fprintf(c.Stdout, "%s may own slots again.\n", c.words[0])
	return nil
}

func removeNode(ctx context.Context, c *call) error {
	if err := c.confirmRemoval(ctx); err != nil {
		return err
	}
	err := c.changeNode(ctx, "remove")
	if hasStatus(err, http.StatusServiceUnavailable) && !c.server.unknown {
		err = c.finishRemoval(ctx, err)
	}
	if err == nil {
		fmt.Fprintf(c.Stdout, "%s is removed.\n", c.words[0])
	}
	return err
}

// confirmRemoval warns if the cluster will have no voter to spare. It asks only about a running node, because the
// cluster already does without a dead one.
func (c *call) confirmRemoval(ctx context.Context) error {
	var s adminapi.Status
	if _, err := c.server.decode(ctx, getRequest(statusPath, nil), "nodes", &s); err != nil {
		return nil //nolint:nilerr // a user may remove nodes without the right to read the status
	}
	i := slices.IndexFunc(s.Nodes, func(n adminapi.Node) bool { return n.Name == display.Readable(c.words[0]) && n.Votes })
	if i < 0 || s.Nodes[i].Name == s.Leader { // the server refuses to remove the leader
		return nil
	}
	node := s.Nodes[i]
	s.Nodes = slices.Delete(s.Nodes, i, i+1)
	getsTheVote := func(n adminapi.Node) bool { return n.Role != adminapi.RoleGateway && n.Alive && !n.Votes }
	if heir := slices.IndexFunc(s.Nodes, getsTheVote); heir >= 0 {
		s.Nodes[heir].Votes = true
	}
	if s.SpareVoters() > 0 {
		return nil
	}
	c.warn("", []string{"without " + node.Name + ", the cluster cannot lose another voter until you add a node"})
	if !node.Alive {
		return nil
	}
	return c.confirm(ctx, "Remove "+node.Name+"?")
}

// finishRemoval follows a refusal to remove the node for now. If the cluster has begun to drain it, that may only
// need more time.
func (c *call) finishRemoval(ctx context.Context, refusal error) error {
	if node, err := c.nodeToEmpty(ctx); !node.Draining && (err == nil || node.Name != "") {
		return refusal
	}
	if err := c.awaitNoSlots(ctx); err != nil {
		return c.server.unknownIf(true, errors.Join(refusal, err))
	}
	err := c.changeNode(ctx, "remove")
	return c.server.unknownIf(err != nil && !c.server.unknown, err) // the node stays drained
}

// changeNode has the server do the work of RL.NODE.verb.
func (c *call) changeNode(ctx context.Context, verb string) error {
	q := postRequest(adminapi.NodesPath+verb, nil, adminapi.NodeName{Name: c.words[0]})
	_, err := c.server.decode(ctx, q, "name", new(adminapi.NodeName))
	return err
}

// nodeToEmpty returns the member that the command names, or the zero value. It fails if its slots have nowhere to go.
func (c *call) nodeToEmpty(ctx context.Context) (node adminapi.Node, _ error) {
	var s adminapi.Status
	if _, err := c.server.decode(ctx, getRequest(statusPath, nil), "nodes", &s); err != nil {
		return node, err
	}
	hasHeir := false
	for _, n := range slices.DeleteFunc(s.Nodes, func(n adminapi.Node) bool { return n.Role == adminapi.RoleGateway }) {
		if n.Name == display.Readable(c.words[0]) {
			node = n
		} else if n.Alive && !n.Draining {
			hasHeir = true
		}
	}
	if node.Slots > 0 && !hasHeir {
		return node, fmt.Errorf("no other node can take the %d slots of %s: start, add or undrain one", node.Slots, node.Name)
	}
	return node, nil
}

func (c *call) awaitNoSlots(ctx context.Context) error {
	progress := c.newProgress()
	defer progress.clear()
	left, movedAt := int64(0), time.Now()
	for {
		node, err := c.nodeToEmpty(ctx)
		switch {
		case err != nil || node.Slots == 0:
			return err
		case !node.Draining:
			return fmt.Errorf("%s still has %d slots, and is no longer draining", node.Name, node.Slots)
		case node.Slots != left:
			left, movedAt = node.Slots, time.Now()
		case time.Since(movedAt) >= stalledAfter:
			return fmt.Errorf("%s still has %d slots, and none has moved for %s", node.Name, left, stalledAfter)
		}
		progress.printf("%s still has %d slots", node.Name, left)
		if c.pause(ctx, watchEvery) != nil {
			return fmt.Errorf("interrupted while %s still had %d slots", node.Name, left)
		}
	}
}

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
	c.flags.Var(config.Duration(&patience), "for", "maximum `time` to wait")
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
		if err == nil || !time.Now().Before(deadline) || c.pause(ctx, watchEvery) != nil {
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
	if s.SlotsToMove > 0 && activity.Rebalance(s.Rebalance).Moves() {
		return fmt.Errorf("%d slots have yet to move", s.SlotsToMove)
	}
	return nil
}

const recoverHelp = `This is for a cluster that has permanently lost a majority of its voters.
It makes one node the only voter of a new cluster, with that node's policies
and Envoy domains.

  1. Choose the surviving node with the highest "applied" in RL.CLUSTER.STATUS.
  2. Stop all nodes. A node that keeps running stays in the old cluster.
  3. Run recover on the data directory of the chosen node.
  4. Start that node, and remove the other nodes with rlserver cluster remove.
  5. Start the other nodes with empty data directories and --join.

Example:
  rlserver cluster recover --dir rlserver-data
`

func recoverCluster(c *call) action {
	dir := c.flags.String("dir", "", "data `directory` of the stopped node")
	return func(context.Context) error {
		if *dir == "" {
			return errors.New("--dir must name the node's directory")
		}
		log := slog.New(slog.NewTextHandler(c.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
		id, err := raftfsm.Recover(*dir, rand.Reader, time.Now, log)
		if err != nil {
			return err
		}
		fmt.Fprintf(c.Stdout, "node %s is the only voter of a new cluster now\nstart it, remove the other nodes with "+
			"rlserver cluster remove, then start them with empty directories and --join\n", id)
		return nil
	}
}
