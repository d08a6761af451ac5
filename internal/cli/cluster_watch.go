package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/config"
)

// passwordVariable is the environment variable with the default user's password. The server reads
// the same one.
const passwordVariable = "RLSERVER_PASSWORD"

const (
	watchEvery   = 200 * time.Millisecond
	watchTimeout = 3 * time.Second // limit for each status request
	barWidth     = 40
)

// watchCluster runs `rlserver cluster watch`, which shows the progress of slot moves until they
// finish.
func watchCluster(ctx context.Context, args []string, getenv func(string) string, stdout io.Writer) error {
	fs := flag.NewFlagSet("rlserver cluster watch", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	addr := fs.String("addr", "127.0.0.1:7379", "Redis `address` of any member")
	user := fs.String("user", "", "user `name`; without it, the default user")
	passwordFile := fs.String("password-file", "", "`file` whose first line is the user's password (default: $RLSERVER_PASSWORD)")
	var secure bool
	fs.Var((*config.Bool)(&secure), "tls", "connect with TLS; --addr must then be the member's --tls-addr")
	var t config.TLSFlags
	t.Register(fs)
	err := cmp.Or(config.MissingValue(fs, args), fs.Parse(args))
	switch {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, clusterUsage)
		return nil
	case err != nil:
		return err
	case fs.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	passwords := config.PasswordForms(getenv(passwordVariable))
	if *passwordFile != "" {
		password, err := config.ReadSecret(*passwordFile)
		if err != nil {
			return err
		}
		passwords = []string{password}
	}
	option := rueidis.ClientOption{InitAddress: []string{*addr}, Username: *user, Password: passwords[0], ForceSingleClient: true, DisableCache: true}
	if secure || t.IsSet() {
		if option.TLSConfig, err = t.ClientConfig(); err != nil {
			return err
		}
	}
	node, err := rueidis.NewClient(option)
	if _, refused := rueidis.IsRedisErr(err); refused && len(passwords) > 1 {
		option.Password = passwords[1]
		node, err = rueidis.NewClient(option)
	}
	if err != nil {
		return fmt.Errorf("%s: %w%s", *addr, err, watchHint(err))
	}
	defer node.Close()
	return watchMoves(ctx, func(ctx context.Context) (map[string]string, error) {
		ctx, cancel := context.WithTimeout(ctx, watchTimeout)
		defer cancel()
		return node.Do(ctx, node.B().Arbitrary("RL.CLUSTER.STATUS").Build()).AsStrMap()
	}, stdout)
}

// watchHint returns advice to append to a connection error, or "".
func watchHint(err error) string {
	refused, isReply := rueidis.IsRedisErr(err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case isReply && (strings.HasPrefix(refused.Error(), "NOAUTH") || strings.HasPrefix(refused.Error(), "WRONGPASS")):
		return ": check --user and --password-file"
	case unverified:
		return ": set --ca to the CA file for the node's certificate"
	case errors.Is(err, io.EOF):
		return ": if this is a TLS address, add --tls"
	}
	return ""
}

// watchMoves polls the cluster status and redraws a progress bar until no slot has to move.
func watchMoves(ctx context.Context, status func(context.Context) (map[string]string, error), stdout io.Writer) error {
	total, hadLeader := 0, true
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		now, err := status(ctx)
		if err != nil {
			return err
		}
		left, err := strconv.Atoi(now["slots_to_move"])
		if err != nil {
			return errors.New("this node does not report how many slots have to move: connect to a member, or upgrade the node")
		}
		total = max(total, left)
		fmt.Fprintf(stdout, "\r[%s] %d of %d slots moved", bar(total-left, total), total-left, total)
		hasLeader := now["leader"] != ""
		if hadLeader && !hasLeader {
			fmt.Fprintln(stdout, "\nno leader is known: slots will move after the next election")
		}
		hadLeader = hasLeader
		if left == 0 {
			fmt.Fprintf(stdout, "\nrebalance is %s, this node has %s slots\n", now["rebalance"], now["slots_owned"])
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
