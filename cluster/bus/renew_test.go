package bus

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const oldSecret, newSecret = "the old secret of the cluster", "the new secret of the cluster"

// changingNode starts a simulated member with oldSecret. set replaces its secrets.
func changingNode(t *testing.T) (n *node, set func(secrets ...string)) {
	t.Helper()
	var current atomic.Pointer[Credentials]
	set = func(secrets ...string) {
		c, err := FromSecretLists(secrets, nil)
		if err != nil {
			t.Fatal(err)
		}
		current.Store(c)
	}
	set(oldSecret)
	sockets := servertest.SocketsOf(t)
	n = newNode(t, func(c *Config) {
		c.Credentials = current.Load
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return sockets.Dial(ctx, "tcp", addr) }
	})
	ln, err := sockets.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.addr = ln.Addr().String()
	n.serve(t, ln)
	return n, set
}

// All three nodes claim the same identity, so only their secrets tell them apart.
func TestOnlyHoldersOfTheNewSecretStayConnected(t *testing.T) {
	for name, pause := range map[string]time.Duration{"slowly": time.Minute, "in a hurry": 0} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				a, setA := changingNode(t)
				b, setB := changingNode(t)
				behind, _ := changingNode(t)
				atA := a.listen(t, LaneRaft)
				kept, _ := pair(t, b, a, atA)
				fromBehind, _ := pair(t, behind, a, atA)
				_, toBehind := pair(t, a, behind, behind.listen(t, LaneRaft))
				for _, secrets := range [][]string{{oldSecret, newSecret}, {newSecret, oldSecret}, {newSecret}} {
					<-time.After(pause)
					setA(secrets...)
					setB(secrets...)
				}
				<-time.After(5 * time.Second)
				for c, want := range map[*Conn]bool{kept: true, fromBehind: false, toBehind: false} {
					_ = c.SetReadDeadline(time.Now().Add(time.Millisecond))
					if _, err := c.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) != want {
						t.Errorf("dialed: %t: got %v, want open: %t", c.dialed, err, want)
					}
				}
				opened := len(b.opened)
				<-time.After(time.Minute)
				if len(b.opened) != opened {
					t.Error("the renewals go on")
				}
			})
		})
	}
}
