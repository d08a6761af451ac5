package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// reply is a minimal representation of a RESP2 reply.
type reply struct {
	text  string  // value of a string or integer; empty for null
	elems []reply // elements of an array
}

// field returns the value for name in an array of name-value pairs, or "" if it is absent.
func (r reply) field(name string) string {
	for i := 0; i+1 < len(r.elems); i += 2 {
		if r.elems[i].text == name {
			return r.elems[i+1].text
		}
	}
	return ""
}

// appendCommand appends args to b as a RESP array of bulk strings.
func appendCommand(b []byte, args []string) []byte {
	b = append(strconv.AppendInt(append(b, '*'), int64(len(args)), 10), "\r\n"...)
	for _, arg := range args {
		b = append(strconv.AppendInt(append(b, '$'), int64(len(arg)), 10), "\r\n"...)
		b = append(append(b, arg...), "\r\n"...)
	}
	return b
}

// errReply marks a failure caused by the server, such as an error reply.
var errReply = errors.New("server error")

// readReply reads one RESP2 reply. It returns an error reply as an error that wraps errReply.
func readReply(r *bufio.Reader) (reply, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	line = strings.TrimSuffix(line, "\r\n")
	if line == "" {
		return reply{}, errors.New("invalid reply: empty line")
	}
	switch kind, rest := line[0], line[1:]; kind {
	case '+', ':':
		return reply{text: rest}, nil
	case '-':
		return reply{}, fmt.Errorf("%w: %s", errReply, rest)
	case '$':
		return readBulk(r, rest)
	case '*':
		return readArray(r, rest)
	}
	return reply{}, fmt.Errorf("invalid reply %q", line)
}

func readBulk(r *bufio.Reader, size string) (reply, error) {
	n, err := strconv.Atoi(size)
	if err != nil || n > 1<<20 {
		return reply{}, fmt.Errorf("invalid string length %q", size)
	}
	if n < 0 {
		return reply{}, nil
	}
	b := make([]byte, n+2)
	if _, err := io.ReadFull(r, b); err != nil {
		return reply{}, err
	}
	return reply{text: string(b[:n])}, nil
}

func readArray(r *bufio.Reader, size string) (reply, error) {
	n, err := strconv.Atoi(size)
	if err != nil || n > 1<<20 {
		return reply{}, fmt.Errorf("invalid array length %q", size)
	}
	var all reply
	for range n {
		elem, err := readReply(r)
		if err != nil {
			return reply{}, err
		}
		all.elems = append(all.elems, elem)
	}
	return all, nil
}

// dial opens a connection with a deadline of five minutes, enough to create all keys. The
// connection closes when ctx ends or the returned function is called.
func dial(ctx context.Context, addr string) (net.Conn, func(), error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	if err := conn.SetDeadline(time.Now().Add(5 * time.Minute)); err != nil {
		conn.Close()
		return nil, nil, err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	return conn, func() { stop(); conn.Close() }, nil
}

// query sends one command on a new connection and returns the reply.
func query(ctx context.Context, addr string, args ...string) (reply, error) {
	conn, closeConn, err := dial(ctx, addr)
	if err != nil {
		return reply{}, err
	}
	defer closeConn()
	if _, err := conn.Write(appendCommand(nil, args)); err != nil {
		return reply{}, err
	}
	return readReply(bufio.NewReader(conn))
}

// infoNumber returns a numeric field of INFO. For a list such as "open=1,closed=2" it returns the
// sum.
func infoNumber(ctx context.Context, addr, field string) (sum float64, err error) {
	info, err := query(ctx, addr, "INFO")
	if err != nil {
		return 0, err
	}
	_, rest, found := strings.Cut(info.text, "\n"+field+":")
	if !found {
		return 0, fmt.Errorf("INFO has no field %s", field)
	}
	list, _, _ := strings.Cut(rest, "\r")
	for item := range strings.SplitSeq(list, ",") {
		n, err := strconv.ParseFloat(item[strings.IndexByte(item, '=')+1:], 64)
		if err != nil {
			return 0, fmt.Errorf("INFO field %s: %w", field, err)
		}
		sum += n
	}
	return sum, nil
}

// infoSum returns the sum of infoNumber over the servers.
func infoSum(ctx context.Context, servers []*process, field string) (total float64, err error) {
	for _, p := range servers {
		n, err := infoNumber(ctx, p.addr, field)
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}
