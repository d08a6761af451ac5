package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/raftfsm"
)

const clusterUsage = `rlserver cluster: watch or recover a cluster

Usage:
  rlserver cluster watch [--url URL | --addr HOST:PORT [--tls]] [flags]
  rlserver cluster recover --dir DIRECTORY

watch shows the progress of slot moves, and exits when none are left.

  --url            URL of any member's --admin-addr, as for rlserver status
  --addr           without --url: Redis address of any member
                   (default "127.0.0.1:7379")
  --tls            connect with TLS; --addr must be the member's --tls-addr
  --user           user name (default: admin with --url, else the default user)
  --password-file  file with the user's password (default with --url:
                   $RLSERVER_ADMIN_PASSWORD, else $RLSERVER_PASSWORD)
  --ca             PEM file with the CAs that verify the member's certificate
  --cert, --key    client certificate and key, for a member with --tls-ca
  --timeout        maximum time to wait for each response

recover repairs a cluster that has permanently lost a majority of its voters.
It makes one node the only voter of a new cluster, with that node's policies
and Envoy domains.

  1. Choose the surviving node with the highest "applied" in RL.CLUSTER.STATUS.
  2. Stop all nodes. A node that keeps running stays in the old cluster.
  3. Run recover on the data directory of the chosen node.
  4. Start that node, and remove the other nodes with RL.NODE.REMOVE.
  5. Start the other nodes with empty data directories and --join.

Examples:
  rlserver cluster watch --url http://127.0.0.1:8379
  rlserver cluster watch --addr 10.0.0.1:7379 --password-file app.secret
  rlserver cluster recover --dir rlserver-data
`

// clusterCommand runs `rlserver cluster`.
func clusterCommand(ctx context.Context, args []string, getenv func(string) string, stdout, stderr io.Writer) error {
	if len(args) == 0 {
		return errors.New("want watch or recover; see rlserver cluster --help")
	}
	switch args[0] {
	case "watch":
		return watchCluster(ctx, args[1:], getenv, stdout)
	case "recover":
		return recoverCluster(args[1:], stdout, stderr)
	case "help", "-h", "-help", "--help":
		fmt.Fprint(stdout, clusterUsage)
		return nil
	}
	return fmt.Errorf("want watch or recover, got %q; see rlserver cluster --help", args[0])
}

func recoverCluster(args []string, stdout, stderr io.Writer) error {
	fs := flag.NewFlagSet("rlserver cluster recover", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	dir := fs.String("dir", "", "data `directory` of the stopped node")
	err := cmp.Or(config.MissingValue(fs, args), fs.Parse(args))
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, clusterUsage)
		return nil
	case err != nil:
		return err
	case *dir == "":
		return errors.New("--dir must name the node's directory")
	case fs.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	log := slog.New(slog.NewTextHandler(stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	id, err := raftfsm.Recover(*dir, rand.Reader, time.Now, log)
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "node %s is the only voter of a new cluster now\nstart it, remove the other nodes with "+
		"RL.NODE.REMOVE, then start them with empty directories and --join\n", id)
	return nil
}
