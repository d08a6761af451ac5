package cluster

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

const gatewaySecret = "the secret of gateways"

// acceptGateways returns an option that makes a member accept the gateway secret.
func acceptGateways(t *testing.T) func(*BusConfig) {
	t.Helper()
	c, err := bus.FromSecretLists([]string{secret}, []string{gatewaySecret})
	if err != nil {
		t.Fatal(err)
	}
	return func(b *BusConfig) { b.Credentials = func() *bus.Credentials { return c } }
}

func openGateway(t *testing.T, name string, join ...string) *Gateway {
	t.Helper()
	c, err := bus.FromSecretLists(nil, []string{gatewaySecret})
	if err != nil {
		t.Fatal(err)
	}
	g, err := OpenGateway(GatewayConfig{
		Name: name, Join: join, Credentials: func() *bus.Credentials { return c },
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return servertest.SocketsOf(t).Dial(ctx, "tcp", addr)
		},
		Multiplier: 1, Now: time.Now, Boottime: testBoottime(), Rand: rand.Reader,
		Log: slog.New(slog.NewTextHandler(testOutput{t, name}, nil)),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g
}

// Gateways receive policies and the number of processes from any live member. They keep that state
// after all members have stopped.
func TestGatewaysSubscribeToLiveMember(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		first := newMember(t, "n1")
		first.shared = true
		first.start(acceptGateways(t), bootstrapAlone)
		first.ready()
		second := newMember(t, "n2")
		second.shared = true
		second.start(acceptGateways(t), join(first))
		second.ready()

		a, b := openGateway(t, "g1", first.addr), openGateway(t, "g2", second.addr)
		for _, g := range []*Gateway{a, b} {
			<-g.Registered()
			if n := len(g.Members()); n != 2 {
				t.Errorf("%d members", n)
			}
		}
		knows := func(limit int64) func() bool {
			return func() bool {
				for _, g := range []*Gateway{a, b} {
					if r := g.View().Policies.Get("p"); r == nil || r.Limit != limit {
						return false
					}
				}
				return true
			}
		}
		if err := first.set("p", 5); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the policy at the gateways", knows(5))
		eventually(t, "every process to count two members and two gateways", func() bool {
			return a.Sharers() == 4 && b.Sharers() == 4 && first.Sharers() == 4 && second.Sharers() == 4
		})
		if !a.Alive(first.ID()) || !b.Alive(second.ID()) {
			t.Error("a member is not connected")
		}

		second.close()
		eventually(t, "both gateways to subscribe to the remaining member", func() bool { return a.Follows() == "n1" && b.Follows() == "n1" })
		first.close()
		eventually(t, "both subscriptions to end", func() bool { return a.Follows() == "" && b.Follows() == "" })
		if !knows(5)() || a.Ready() != nil || a.Sharers() != 4 {
			t.Error("the gateways lost their state")
		}
	})
}

// A starting member may lack policies. A gateway that began with its state would be ready, and allow
// what they deny.
func TestNewGatewayAvoidsStartingMember(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		absent := listen(t)
		starting := newMember(t, "n2")
		starting.start(acceptGateways(t), func(b *BusConfig) { b.Join = []string{absent.Addr().String()} })
		g := openGateway(t, "g1", starting.addr)
		eventually(t, "the member's answer", func() bool { return g.warnings.last() != "" || g.Follows() != "" })
		if g.Follows() != "" {
			t.Fatal("the gateway follows a member that is not ready")
		}

		first := newMember(t, "n1").startOn(absent, acceptGateways(t), bootstrapAlone).ready()
		if err := first.set("p", 5); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the policy at the gateway", func() bool { return g.View().Policies.Get("p") != nil })
	})
}
