package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/config"
	"github.com/rlserver/rlserver/internal/input"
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
	var server adminClient
	server.flags(fs)
	addr := fs.String("addr", "127.0.0.1:7379", "Redis `address` of any member")
	var secure bool
	fs.Var((*config.Bool)(&secure), "tls", "connect with TLS; --addr must then be the member's --tls-addr")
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
	switch {
	case isSet(fs, "url") && (isSet(fs, "addr") || isSet(fs, "tls")):
		return errors.New("--url excludes --addr and --tls: use either the admin server or the Redis address")
	case isSet(fs, "url"):
		if err := server.open(fs, shell{getenv: getenv}); err != nil {
			return err
		}
		defer server.close()
		server.resource.rights = "watch needs the ACL category @read"
		return watchMoves(ctx, server.moves, stdout)
	}
	if !isSet(fs, "user") {
		server.user = "" // the default user
	}
	if !isSet(fs, "timeout") {
		server.timeout = watchTimeout
	}
	return watchOverRedis(ctx, &server, *addr, secure, getenv, stdout)
}

// moves returns the fields of RL.CLUSTER.STATUS that watchMoves reads.
func (r *adminClient) moves(ctx context.Context) (map[string]string, error) {
	var s adminapi.Status
	if _, err := r.decode(ctx, getRequest(statusPath, nil), "slots_to_move", &s); err != nil {
		return nil, err
	}
	if s.Mode == "gateway" {
		return nil, errors.New("a gateway does not know how many slots have to move: set --url to a member")
	}
	fields := map[string]string{
		"slots_to_move": strconv.FormatInt(s.SlotsToMove, 10), "rebalance": input.Visible(s.Rebalance),
		"leader": s.Leader, "slots_owned": "0",
	}
	if at := slices.IndexFunc(s.Nodes, func(n adminapi.Node) bool { return n.Name == s.Node }); at >= 0 {
		fields["slots_owned"] = strconv.FormatInt(s.Nodes[at].Slots, 10)
	}
	return fields, nil
}

// watchOverRedis watches through a member's Redis address. It takes the login and the timeout from flags.
func watchOverRedis(
	ctx context.Context, flags *adminClient, addr string, secure bool, getenv func(string) string, stdout io.Writer,
) (err error) {
	passwords := config.PasswordForms(getenv(passwordVariable))
	if flags.passwordFile != "" {
		password, err := config.ReadSecret(flags.passwordFile)
		if err != nil {
			return err
		}
		passwords = []string{password}
	}
	option := rueidis.ClientOption{
		InitAddress: []string{addr}, Username: flags.user, Password: passwords[0],
		ForceSingleClient: true, DisableCache: true,
	}
	if secure || flags.tls.IsSet() {
		if option.TLSConfig, err = flags.tls.ClientConfig(); err != nil {
			return err
		}
	}
	node, err := rueidis.NewClient(option)
	if _, refused := rueidis.IsRedisErr(err); refused && len(passwords) > 1 {
		option.Password = passwords[1]
		node, err = rueidis.NewClient(option)
	}
	if err != nil {
		return fmt.Errorf("%s: %w%s", addr, err, watchHint(err))
	}
	defer node.Close()
	return watchMoves(ctx, func(ctx context.Context) (map[string]string, error) {
		ctx, cancel := context.WithTimeout(ctx, flags.timeout)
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
