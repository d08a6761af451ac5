package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
)

const watchHelp = `It asks any member, and exits when no slot has to move. Without --url, it
connects to --addr. Then the timeout defaults to 3s. The user defaults to
default, and the password to $RLSERVER_PASSWORD, unless the password comes
from $RLSERVER_CLI_PASSWORD or $RLSERVER_CLI_PASSWORD_FILE. --addr and --tls
win over $RLSERVER_CLI_URL.

Examples:
  rlserver cluster watch --url http://127.0.0.1:8379
  rlserver cluster watch --addr 10.0.0.1:7379 --password-file app.secret
`

const (
	watchEvery = 200 * time.Millisecond
	barWidth   = 40
)

// moveStatus is what a member knows about the moves of slots.
type moveStatus struct {
	left, owned       int // slots
	leader, rebalance string
}

func watchCluster(c *call) action {
	c.server.flags(c.connection)
	c.connection.Lookup("url").DefValue = "" // the help must not name a default that --addr overrides
	addr := c.flags.String("addr", "127.0.0.1:7379", "Redis `address` of any member")
	var secure bool
	c.boolFlag(&secure, "tls", "connect with TLS; --addr must then be the member's --tls-addr")
	return func(ctx context.Context) error {
		if err := c.readVariables(); err != nil {
			return err
		}
		overRedis := c.isSet("addr") || c.isSet("tls")
		if !c.isGiven("url") || c.fromVariable("url") && overRedis {
			return c.watchOverRedis(ctx, *addr, secure)
		}
		if overRedis {
			return errors.New("--url excludes --addr and --tls: use either the admin server or the Redis address")
		}
		if err := c.server.open(c, "watch needs the ACL category @read"); err != nil {
			return err
		}
		defer c.server.close()
		return watchMoves(ctx, c.server.moves, c.Stdout)
	}
}

func (r *adminClient) moves(ctx context.Context) (now moveStatus, _ error) {
	var s adminapi.Status
	if _, err := r.decode(ctx, getRequest(statusPath, nil), "slots_to_move", &s); err != nil {
		return now, err
	}
	if s.Mode == "gateway" {
		return now, errors.New("a gateway does not know how many slots have to move: set --url to a member")
	}
	now = moveStatus{left: int(s.SlotsToMove), leader: s.Leader, rebalance: s.Rebalance}
	if at := slices.IndexFunc(s.Nodes, func(n adminapi.Node) bool { return n.Name == s.Node }); at >= 0 {
		now.owned = int(s.Nodes[at].Slots)
	}
	return now, nil
}

func (c *call) watchOverRedis(ctx context.Context, addr string, secure bool) error {
	node, err := c.dialRedis(ctx, addr, secure)
	if err != nil {
		return err
	}
	defer node.conn.Close()
	if err := node.login(ctx, c); err != nil {
		return err
	}
	return watchMoves(ctx, node.moves, c.Stdout)
}

func (r *redisClient) moves(ctx context.Context) (now moveStatus, _ error) {
	reply, err := r.do(ctx, "RL.CLUSTER.STATUS")
	if err != nil {
		return now, err
	}
	fields := map[string]string{}
	for i := 1; i < len(reply); i += 2 {
		fields[reply[i-1]] = reply[i]
	}
	now = moveStatus{leader: fields["leader"], rebalance: fields["rebalance"]}
	now.owned, _ = strconv.Atoi(fields["slots_owned"]) // a node that has the next field has this one too
	if now.left, err = strconv.Atoi(fields["slots_to_move"]); err != nil || now.left < 0 {
		return now, errors.New("this node does not report how many slots have to move: connect to a member")
	}
	return now, nil
}

// watchMoves polls the cluster status and redraws a progress bar until no slot has to move.
func watchMoves(ctx context.Context, status func(context.Context) (moveStatus, error), stdout io.Writer) error {
	total, hadLeader := 0, true
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		now, err := status(ctx)
		if err != nil {
			return err
		}
		total = max(total, now.left)
		fmt.Fprintf(stdout, "\r[%s] %d of %d slots moved", bar(total-now.left, total), total-now.left, total)
		hasLeader := now.leader != ""
		if hadLeader && !hasLeader {
			fmt.Fprintln(stdout, "\nno leader is known: slots will move after the next election")
		}
		hadLeader = hasLeader
		if now.left == 0 {
			fmt.Fprintf(stdout, "\nrebalance is %s, this node has %d slots\n", input.Visible(now.rebalance), now.owned)
			return nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			fmt.Fprintln(stdout)
			return nil
		}
	}
}

func bar(part, whole int) string {
	full := barWidth
	if whole > 0 {
		full = part * barWidth / whole
	}
	return strings.Repeat("#", full) + strings.Repeat(".", barWidth-full)
}
