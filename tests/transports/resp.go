// Package transports sends a RESP command to a server over each transport, and returns the replies in one form.
package transports

import (
	"io"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// ServeRedcon runs a redcon server until the test ends, and returns its address.
func ServeRedcon(t *testing.T, handler redcon.Handler) string {
	t.Helper()
	listener := servertest.ListenOn(t, "127.0.0.1:0")
	var open atomic.Int64
	accepted := func(redcon.Conn) bool { open.Add(1); return true }
	closed := func(redcon.Conn, error) { open.Add(-1) }
	done := make(chan error)
	go func() { done <- redcon.Serve(listener, handler.ServeRESP, accepted, closed) }()
	t.Cleanup(func() {
		// redcon has a data race if it closes a connection that is still in use.
		servertest.Eventually(t, "the clients disconnect", func() bool { return open.Load() == 0 })
		listener.Close()
		noError(t, <-done)
	})
	return listener.Addr().String()
}

// RedisCLI runs lines of commands on one connection, and returns the output as one line.
func RedisCLI(t *testing.T, addr, lines string) string {
	t.Helper()
	servertest.Need(t, "redis-cli", "--version")
	cmd := exec.CommandContext(t.Context(), "redis-cli", "-u", "redis://"+addr)
	cmd.Stdin = strings.NewReader(lines + "\n")
	out, err := cmd.CombinedOutput()
	noError(t, err)
	return strings.Join(strings.Fields(string(out)), " ")
}

// RESP sends one command, and formats the reply as RedisCLI does. It also works in simulated time.
func RESP(t *testing.T, addr, command string) string {
	t.Helper()
	conn, err := servertest.SocketsOf(t).Dial(t.Context(), "tcp", addr)
	noError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, command+"\r\n")
	noError(t, err)
	var received []byte
	for chunk := make([]byte, 4096); ; {
		n, err := conn.Read(chunk)
		noError(t, err)
		received = append(received, chunk[:n]...)
		if size, reply := redcon.ReadNextRESP(received); size > 0 {
			return strings.Join(wordsOf(reply), " ")
		}
	}
}

func wordsOf(reply redcon.RESP) (words []string) {
	if reply.Type != redcon.Array {
		return strings.Fields(reply.String())
	}
	for element := range reply.ForEach {
		words = append(words, wordsOf(element)...)
	}
	return words
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
