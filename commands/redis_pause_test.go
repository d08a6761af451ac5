package commands_test

import (
	"testing"

	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const millisecond = int64(1_000_000)

// testClient is a session whose commands may be paused.
type testClient struct {
	t     *testing.T
	w     *testNode
	s     *resp.Session
	waits bool
	woken bool
}

func (w *testNode) newClient(t *testing.T, id int64) *testClient {
	t.Helper()
	return &testClient{t: t, w: w, s: w.connect(id)}
}

// do sends a line and expects the reply want. An empty want means that the command must wait.
func (a *testClient) do(line, want string) {
	a.t.Helper()
	a.s.Received(copy(a.s.Buffer(), line+"\r\n"))
	a.expect(line, want)
}

// expectResumed checks that the paused command was woken and replies want.
func (a *testClient) expectResumed(want string) {
	a.t.Helper()
	if !a.woken {
		a.t.Errorf("still waits for %q", want)
		return
	}
	a.expect("later", want)
}

func (a *testClient) expect(what, want string) {
	a.t.Helper()
	out := ""
	for {
		status := a.s.Process(a.w.now)
		out += string(a.s.Output())
		a.s.Sent(len(a.s.Output()))
		if a.waits = status == resp.StatusWait; a.waits {
			a.woken = false
			a.s.Start(func() { a.woken = true })
		}
		if again := status == resp.StatusFlush || a.waits && a.woken; !again {
			break
		}
	}
	got := ""
	if out != "" {
		got = memcluster.Show(a.t, []byte(out))
	}
	if want != "" {
		want += "\n"
	}
	if got != want || a.waits != (want == "") {
		a.t.Errorf("%s: %q, waits: %t; want %q", what, got, a.waits, want)
	}
}

// CLIENT PAUSE WRITE delays only the commands that may change a bucket.
func TestPauseWrites(t *testing.T) {
	w := newTestNode(t)
	admin, a, b := w.newClient(t, 11), w.newClient(t, 12), w.newClient(t, 13)
	admin.do("CLIENT PAUSE 1000 WRITE", "OK")
	a.do("PING", "PONG")
	a.do("TTL k", "-2")
	a.do("RL.ALLOW k 2 1h", "")
	b.do("DEL k", "")
	w.Advance(999 * millisecond)
	if a.woken || b.woken {
		t.Error("woken before the pause is over")
	}
	w.Advance(millisecond)
	a.expectResumed("[1 2 1 0 1800000]")
	b.expectResumed("1")
	a.do("RL.ALLOW k 2 1h", "[1 2 1 0 1800000]")
}

// CLIENT PAUSE ALL delays every valid command except CLIENT UNPAUSE.
func TestPauseAll(t *testing.T) {
	w := newTestNode(t)
	admin, a := w.newClient(t, 11), w.newClient(t, 12)
	admin.do("CLIENT PAUSE 1000", "OK")
	a.do("PING", "")
	admin.do("CLIENT UNPAUSE", "OK")
	a.expectResumed("PONG")
	a.do("PING", "PONG")
	w.Advance(1000 * millisecond) // the timer of the canceled pause has no effect
	admin.do("CLIENT PAUSE 100 ALL", "OK")
	a.do("CLIENT NOSUCH", "(error) ERR unknown subcommand 'NOSUCH'. Try CLIENT HELP.")
	a.do("NOSUCH", "(error) ERR unknown command 'NOSUCH', with args beginning with: ")
	admin.do("PING", "")
	a.do("ECHO hello", "")
	w.Advance(100 * millisecond)
	admin.expectResumed("PONG")
	a.expectResumed(`"hello"`)
}

// A second CLIENT PAUSE can extend a running pause, but cannot shorten it.
func TestPauseAgain(t *testing.T) {
	w := newTestNode(t)
	admin, a := w.newClient(t, 11), w.newClient(t, 12)
	admin.do("CLIENT PAUSE 1000 WRITE", "OK")
	admin.do("CLIENT PAUSE 100 WRITE", "OK")
	a.do("RL.ALLOW k 2 1h", "")
	w.Advance(500 * millisecond)
	admin.do("CLIENT PAUSE 1000 ALL", "OK")
	w.Advance(999 * millisecond)
	if a.woken {
		t.Error("woken by the end of the first pause")
	}
	w.Advance(millisecond)
	a.expectResumed("[1 2 1 0 1800000]")

	admin.do("CLIENT PAUSE 0", "OK")
	a.do("PING", "PONG")
	admin.do("CLIENT PAUSE 9223372036854775807", "OK")
	a.do("PING", "")
	w.handler.Unpause()
	a.expectResumed("PONG")
}

// CLIENT PAUSE WRITE delays an EXEC only if its transaction writes. It also delays the queuing of a
// write.
func TestPauseTransactions(t *testing.T) {
	w := newTestNode(t)
	admin, writes, reads := w.newClient(t, 11), w.newClient(t, 12), w.newClient(t, 13)
	writes.do("MULTI", "OK")
	writes.do("RL.ALLOW k 2 1h", "QUEUED")
	reads.do("MULTI", "OK")
	reads.do("TTL k", "QUEUED")
	admin.do("CLIENT PAUSE 1000 WRITE", "OK")
	writes.do("EXEC", "")
	reads.do("EXEC", "[-2]")
	reads.do("MULTI", "OK")
	reads.do("RL.ALLOW k 2 1h", "")
	w.Advance(1000 * millisecond)
	writes.expectResumed("[[1 2 1 0 1800000]]")
	reads.expectResumed("QUEUED")
	reads.do("EXEC", "[[1 2 0 0 3600000]]")
}

// A paused pipeline resumes in order, and CLIENT REPLY SKIP still applies to the paused command.
func TestPauseKeepsTheOrder(t *testing.T) {
	w := newTestNode(t)
	admin, a := w.newClient(t, 11), w.newClient(t, 12)
	admin.do("CLIENT PAUSE 1000 WRITE", "OK")
	a.do("CLIENT REPLY SKIP\r\nRL.ALLOW k 2 1h\r\nPING\r\nRL.ALLOW k 2 1h", "")
	w.Advance(1000 * millisecond)
	a.expectResumed("PONG\n[1 2 0 0 3600000]")
}

// The paused command of a client that disconnects never runs.
func TestPauseDropsDisconnectedClient(t *testing.T) {
	w := newTestNode(t)
	admin, gone, stays := w.newClient(t, 11), w.newClient(t, 12), w.newClient(t, 13)
	admin.do("CLIENT PAUSE 1000 WRITE", "OK")
	gone.do("RL.ALLOW k 2 1h", "")
	stays.do("RL.ALLOW k 2 1h", "")
	gone.s.End()
	admin.do("CLIENT UNPAUSE", "OK")
	if gone.woken {
		t.Error("the disconnected client was woken")
	}
	stays.expectResumed("[1 2 1 0 1800000]")
}
