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
	"strconv"
	"strings"
	"time"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/node/config"
)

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

func (r *redisClient) login(ctx context.Context, c *call) (err error) {
	variable := c.passwordVariable(defaultPasswordVariable)
	var password string
	if c.server.passwordFile != "" {
		password, err = c.server.readPasswordFile(c)
	} else if text := c.getenv(variable); text != "" {
		password, err = config.ParsePassword(text, variable)
	}
	if err != nil {
		return err
	}
	user := "default"
	ownVariable := variable == config.CommandPasswordVariable && c.server.passwordFile == "" || c.fromVariable("password-file")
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
