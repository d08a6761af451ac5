package node

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/date"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/node/config"
)

const (
	anyPort     = "127.0.0.1:0"
	testTimeout = time.Minute
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testConfig parses the flags in args into a node's configuration. It uses a new data directory
// unless args name one.
func testConfig(t *testing.T, args ...string) *config.Config {
	t.Helper()
	cfg, err := config.ParseEmbedded(append([]string{"--dir", t.TempDir()}, args...))
	noError(t, err)
	return cfg
}

// launchNode starts a node without waiting for it, and closes it when the test ends.
func launchNode(t *testing.T, opts Options, args ...string) *Node {
	t.Helper()
	if servertest.Network(t) != nil {
		sockets := servertest.SocketsOf(t)
		opts.Platform.Listen, opts.Platform.Dial = sockets.Listen, sockets.Dial
		opts.Platform.Boottime = servertest.Boottime
	}
	n, err := Start(t.Context(), testConfig(t, args...), opts)
	noError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// startNode is like launchNode, but waits until the node is ready.
func startNode(t *testing.T, opts Options, args ...string) *Node {
	t.Helper()
	n := launchNode(t, opts, args...)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	noError(t, n.WaitReady(ctx))
	return n
}

// idleNode returns a standalone node that can decide requests, but does not delete idle buckets in
// the background.
func idleNode(t *testing.T, now func() int64, args ...string) *Node {
	t.Helper()
	opts := Options{}.withDefaults()
	n := &Node{cfg: testConfig(t, args...), opts: opts, log: opts.Logger, now: now, clock: date.NewClock(time.Now, now)}
	t.Cleanup(n.release)
	noError(t, n.open(t.Context()))
	<-n.member.Registered()
	<-n.persister.Loaded()
	return n
}

// expectReply sends one command on a new connection, and checks the start of the reply.
// The connection stays open until the test ends.
func expectReply(t *testing.T, n *Node, command, want string) {
	t.Helper()
	if got, err := replyStart(t, n, command, len(want)); got != want {
		t.Fatalf("%s: got %q, %v; want %q", command, got, err, want)
	}
}

// replyStart sends an inline command, and returns the first size bytes of the reply.
func replyStart(t *testing.T, n *Node, command string, size int) (string, error) {
	t.Helper()
	conn, err := servertest.SocketsOf(t).Dial(t.Context(), "tcp", n.Addr())
	noError(t, err)
	t.Cleanup(func() { conn.Close() })
	noError(t, conn.SetDeadline(time.Now().Add(testTimeout)))
	_, err = io.WriteString(conn, command+"\r\n")
	noError(t, err)
	got := make([]byte, size)
	_, err = io.ReadFull(conn, got)
	return string(got), err
}

// expectCharge takes one of 10 units from key, and checks how many remain.
func expectCharge(t *testing.T, n *Node, key string, remaining int) {
	t.Helper()
	expectReply(t, n, "RL.ALLOW "+key+" 10 100d", fmt.Sprintf("*5\r\n:1\r\n:10\r\n:%d\r\n", remaining))
}
