package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/node/config"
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

// defaultPasswordVariable is read if config.CommandPasswordVariable is not set. A server takes it for the
// password of its user default.
const defaultPasswordVariable = "RLSERVER_PASSWORD"

// redisClient is a connection to a node's Redis address, for replies that consist of short strings.
type redisClient struct {
	addr    string
	timeout time.Duration // of each command
	conn    net.Conn
	replies *bufio.Reader
}

// redisError is an error reply.
type redisError string

func (e redisError) Error() string { return input.Visible(string(e)) }

// dialRedis takes the timeout and the certificates from the flags of c.server.
func (c *call) dialRedis(ctx context.Context, addr string, secure bool) (*redisClient, error) {
	r := &redisClient{addr: addr, timeout: 3 * time.Second}
	if c.isSet("timeout") {
		r.timeout = c.server.timeout
	}
	security, err := c.server.tls.ClientConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if r.conn, err = c.Dial(ctx, "tcp", addr); err != nil {
		return nil, r.explain(err)
	}
	if secure || c.server.tls.IsSet() {
		security.ServerName, _, _ = net.SplitHostPort(addr) // Dial has accepted it
		r.conn = tls.Client(r.conn, security)
	}
	r.replies = bufio.NewReader(r.conn)
	return r, nil
}

func (r *redisClient) login(ctx context.Context, c *call) error {
	password, from, err := c.readPassword(defaultPasswordVariable)
	if err != nil {
		return err
	}
	user := "default"
	ownVariable := from == config.CommandPasswordVariable || c.fromVariable("password-file")
	if (c.isGiven("user") || ownVariable) && c.server.user != "" {
		user = c.server.user
	} else if password == "" {
		return nil
	}
	_, err = r.do(ctx, "AUTH", user, password)
	return err
}

// do sends a command, and returns the strings of its reply.
func (r *redisClient) do(ctx context.Context, words ...string) (reply []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = r.conn.Close() })()
	text := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		text = fmt.Appendf(text, "$%d\r\n%s\r\n", len(word), word)
	}
	if _, err = r.conn.Write(text); err == nil {
		reply, err = readReply(r.replies)
	}
	if err != nil {
		return nil, r.explain(cmp.Or(ctx.Err(), err))
	}
	return reply, nil
}

// readReply reads a string or an array of strings in RESP2. All lengths must fit into 16 bits.
func readReply(r *bufio.Reader) (reply []string, _ error) {
	for wanted, first := 1, true; len(reply) < wanted; first = false {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return nil, err
		}
		kind, text := line[0], strings.TrimSpace(string(line[1:]))
		switch length, err := strconv.ParseUint(text, 10, 16); {
		case kind == '-':
			return nil, redisError(text)
		case kind == '+':
			reply = append(reply, text)
		case kind == '*' && err == nil && first:
			wanted = int(length)
		case kind == '$' && err == nil:
			value := make([]byte, length+2) // with its line end
			if _, err := io.ReadFull(r, value); err != nil {
				return nil, err
			}
			reply = append(reply, string(value[:length]))
		default:
			return nil, fmt.Errorf("unexpected reply %.40q: check that this is the node's --addr", line)
		}
	}
	return reply, nil
}

// explain adds the address and advice to an error.
func (r *redisClient) explain(err error) error {
	refused, _ := errors.AsType[redisError](err)
	hint, advice := "", certificateAdvice(err, "--addr")
	switch code, _, _ := strings.Cut(string(refused), " "); {
	case errors.Is(err, io.EOF), strings.HasPrefix(string(refused), "NOAUTH this port expects TLS"):
		hint = ": if this is a TLS address, add --tls"
	case code == "NOAUTH" || code == "WRONGPASS":
		hint = ": check --user and --password-file"
	case advice != "":
		hint = ": " + advice
	case errors.As(err, new(tls.RecordHeaderError)):
		hint = ": with --tls, --ca or --cert, --addr must be the node's --tls-addr"
	}
	return fmt.Errorf("%s: %w%s", r.addr, err, hint)
}
