package node

import (
	"bytes"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/state"
)

// A forwarded decision allocates nothing on the sending node, on the bus or on the owner. Only
// crypto/tls allocates, once for each read from a socket, however many requests that read returns.
func TestForwardingDoesNotAllocate(t *testing.T) {
	servertest.Long(t)
	if raceDetector {
		t.Skip("sync.Pool drops values under the race detector")
	}
	// The network in memory allocates, so this test runs in real time.
	patient := Options{Platform: Platform{ForwardTimeout: testTimeout}}
	a := startNode(t, patient, memberArgs(t, "a", "--addr", anyPort, "--bootstrap-expect", "1", "--raft-multiplier=5")...)
	expectReply(t, a, "RL.SLOT.REBALANCE OFF", "+OK")
	expectReply(t, a, "RL.POLICY.SET p LIMIT 1000000 WINDOW 100d", ":")
	expectReply(t, a, "RL.POLICY.SET q LIMIT 1000000 WINDOW 100d TIER two SCOPE second PER -", ":")
	b := startNode(t, patient, memberArgs(t, "b", "--addr", anyPort, "--join", a.BusAddr(), "--raft-multiplier=5")...)
	gateway := startNode(t, patient, gatewayArgs(t, a.BusAddr(), "--addr", anyPort, "--raft-multiplier=5")...)
	servertest.Eventually(t, "a and b reach each other", func() bool { return a.member.Alive(b.member.ID()) && b.member.Alive(a.member.ID()) })
	expectReply(t, a, fmt.Sprintf("RL.SLOT.MOVE %d %[1]d b", state.Slot([]byte("ofB"))), "+OK")

	for _, row := range []struct {
		name, command string
		via           *Node
		tlsReads      float64 // two for each call to an owner
	}{
		{"allow", "RL.ALLOW ofA 1000000 100d", b, 2},
		{"check", "RL.CHECK ofA ENDPOINT /login", b, 2},
		{"check on a gateway", "RL.CHECK ofA", gateway, 2},
		{"two scopes of one owner", "RL.CHECK ofA TIER two", b, 2},
		{"two owners", "RL.CHECK ofB TIER two", gateway, 8},
	} {
		t.Run(row.name, func(t *testing.T) {
			send := allowedRoundTrip(t, row.via, row.command)
			// AllocsPerRun also counts Raft and the replicas, so one good run suffices.
			var n float64
			for range 50 {
				if n = testing.AllocsPerRun(50, send); n <= row.tlsReads {
					return
				}
			}
			t.Errorf("%v allocations per request, want only the %v of crypto/tls", n, row.tlsReads)
		})
	}
}

// allowedRoundTrip returns a function that sends command to n, and checks that it is allowed.
func allowedRoundTrip(t *testing.T, n *Node, command string) func() {
	t.Helper()
	conn, err := net.Dial("tcp", n.Addr())
	noError(t, err)
	t.Cleanup(func() { conn.Close() })
	noError(t, conn.SetDeadline(time.Now().Add(testTimeout)))
	words := strings.Fields(command)
	request := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
	}
	reply := make([]byte, 1024)
	return func() {
		if _, err := conn.Write(request); err != nil {
			t.Fatal(err)
		}
		// The server sends the short reply in one write.
		if n, err := conn.Read(reply); !bytes.Contains(reply[:n], []byte("\r\n:1\r\n:1000000\r\n")) {
			t.Fatalf("%s: got %q, %v", command, reply[:n], err)
		}
	}
}
