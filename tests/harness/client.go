package harness

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// Client is a RESP2 connection that formats each reply as one line.
type Client struct {
	net.Conn

	Reader *bufio.Reader
}

// Dial opens a connection that closes with the test. If secure is nil, it uses no TLS.
func Dial(t *testing.T, addr string, secure *tls.Config) *Client {
	t.Helper()
	c, err := TryDial(t, addr, secure)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// TryDial is like Dial, but returns its error. The caller closes the connection.
func TryDial(t *testing.T, addr string, secure *tls.Config) (*Client, error) {
	t.Helper()
	return dial(servertest.SocketsOf(t), addr, secure)
}

func dial(sockets servertest.Sockets, addr string, secure *tls.Config) (*Client, error) {
	conn, err := sockets.Dial(context.Background(), "tcp", addr)
	if err != nil {
		return nil, err
	}
	if err := conn.SetDeadline(time.Now().Add(servertest.Timeout)); err != nil {
		return nil, err
	}
	if secure != nil {
		t := tls.Client(conn, secure)
		if err := t.Handshake(); err != nil {
			conn.Close()
			return nil, err
		}
		conn = t
	}
	return &Client{conn, bufio.NewReader(conn)}, nil
}

// Do sends a command of space-separated words and returns the reply.
func (c *Client) Do(t *testing.T, command string) string {
	t.Helper()
	reply, err := c.Try(command)
	if err != nil {
		t.Fatalf("%s: %v", command, err)
	}
	return reply
}

// Try is like Do, but returns I/O errors instead of failing the test.
func (c *Client) Try(command string) (string, error) {
	if _, err := io.WriteString(c, Encode(command)); err != nil {
		return "", err
	}
	return c.Reply()
}

// Expect checks that the reply to a command starts with want.
func (c *Client) Expect(t *testing.T, command, want string) {
	t.Helper()
	if got := c.Do(t, command); !strings.HasPrefix(got, want) {
		t.Errorf("%s: got %s, want %s", command, got, want)
	}
}

// Encode encodes space-separated words as a RESP command.
func Encode(command string) string {
	words := strings.Fields(command)
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(words))
	for _, w := range words {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(w), w)
	}
	return b.String()
}

// Reply reads one reply. Errors, integers and simple strings keep their type byte.
// Arrays and maps are formatted as "[a b c]".
func (c *Client) Reply() (string, error) {
	line, err := c.Reader.ReadString('\n')
	if err != nil {
		return "", err
	}
	line = strings.TrimSuffix(line, "\r\n")
	switch line[0] {
	case '+', '-', ':':
		return line, nil
	case '$', '=':
		size, err := strconv.Atoi(line[1:])
		if err != nil || size < 0 {
			return "nil", err
		}
		text := make([]byte, size+2)
		_, err = io.ReadFull(c.Reader, text)
		return string(text[:size]), err
	case '*', '%':
		size, err := strconv.Atoi(line[1:])
		if line[0] == '%' {
			size *= 2
		}
		parts := make([]string, max(size, 0))
		for i := range parts {
			if parts[i], err = c.Reply(); err != nil {
				return "", err
			}
		}
		return "[" + strings.Join(parts, " ") + "]", err
	}
	return "", fmt.Errorf("no reply begins like %q", line)
}

// NumberAfter returns the number that follows word in text, or 0 if there is none.
func NumberAfter(text, word string) (n int64) {
	if _, rest, found := strings.Cut(text, word); found {
		_, _ = fmt.Sscan(rest, &n)
	}
	return n
}

// Repeat sends n commands in pipelines, and counts the replies by their first 12 bytes. In each
// command, # stands for its number.
func (c *Client) Repeat(t *testing.T, n int, command string) map[string]int {
	t.Helper()
	const depth = 500
	counts := map[string]int{}
	for first := 0; first < n; first += depth {
		var pipeline strings.Builder
		for i := first; i < min(first+depth, n); i++ {
			pipeline.WriteString(Encode(strings.ReplaceAll(command, "#", strconv.Itoa(i))))
		}
		if err := c.SetDeadline(time.Now().Add(servertest.Timeout)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, pipeline.String()); err != nil {
			t.Fatal(err)
		}
		for range min(depth, n-first) {
			reply, err := c.Reply()
			if err != nil {
				t.Fatalf("%s: %v", command, err)
			}
			counts[reply[:min(len(reply), 12)]]++
		}
	}
	return counts
}
