package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rlserver/rlserver/raftfsm"
)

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
