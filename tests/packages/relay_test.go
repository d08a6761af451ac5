package packages_test

import (
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// relay passes connections on to a server.
type relay struct {
	addr string

	mu   sync.Mutex
	sent strings.Builder
}

// lengths matches what RESP puts between the words of a command.
var lengths = regexp.MustCompile(`\r\n\$\d+\r\n`)

// checksOf returns the words of each RL.CHECK that has been sent for a client.
func (r *relay) checksOf(client string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	check := regexp.MustCompile(`RL\.CHECK ` + client + ` [^\r]*`)
	return check.FindAllString(lengths.ReplaceAllString(r.sent.String(), " "), -1)
}

func newRelay(t *testing.T, server string) *relay {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	r := &relay{addr: listener.Addr().String()}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go r.serve(conn, server)
		}
	}()
	return r
}

func (r *relay) serve(conn net.Conn, server string) {
	defer func() { _ = conn.Close() }()
	upstream, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	go func() {
		defer func() { _ = upstream.Close() }()
		buffer := make([]byte, 1<<16)
		for n, err := conn.Read(buffer); err == nil; n, err = conn.Read(buffer) {
			commands := string(buffer[:n])
			r.mu.Lock()
			r.sent.WriteString(commands)
			r.mu.Unlock()
			_, _ = io.WriteString(upstream, commands) // after an error, the copy below ends too
		}
	}()
	_, _ = io.Copy(conn, upstream)
}
