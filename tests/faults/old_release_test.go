package faults_test

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/cluster/bus"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/raftfsm"
	"github.com/rlserver/rlserver/tests/harness"
)

const upgradeAdvice = "old runs a release before 0.8.0: " +
	"stop all nodes and gateways and upgrade them together, or go through 0.8.0"

// openOldBus returns the bus of a node or gateway that greets with the feature level of release 0.7.0.
func openOldBus(t *testing.T, clusterSecrets, gatewaySecrets []string) *bus.Bus {
	t.Helper()
	credentials, err := bus.FromSecretLists(clusterSecrets, gatewaySecrets)
	if err != nil {
		t.Fatal(err)
	}
	cfg := bus.DefaultConfig()
	cfg.Identity = func() bus.Identity {
		return bus.Identity{Node: strings.Repeat("a", 40), Name: "old", Level: raftfsm.MinLevel - 1}
	}
	cfg.Credentials = func() *bus.Credentials { return credentials }
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return servertest.SocketsOf(t).Dial(ctx, "tcp", addr)
	}
	cfg.Now = time.Now
	b, err := bus.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func TestBusRefusesOldReleases(t *testing.T) {
	secrets, gatewaySecrets := []string{strings.Repeat("c", 32)}, []string{strings.Repeat("g", 32)}
	newNode := func(t *testing.T) *harness.Node {
		t.Helper()
		n := harness.NewNode(t, "new")
		n.SecretFile = servertest.WriteFile(t, "secret", secrets[0])
		n.Flags = []string{"--gateway-secret-file", servertest.WriteFile(t, "secret", gatewaySecrets[0])}
		return n
	}
	expectAdvice := func(t *testing.T, n *harness.Node) {
		t.Helper()
		if line := n.ExpectLog(t, "bus connection refused"); !strings.Contains(harness.LogField(line, "err"), upgradeAdvice) {
			t.Errorf("the log has %v", line)
		}
	}
	for role, clusterSecrets := range map[string][]string{"node": secrets, "gateway": nil} {
		t.Run("an old "+role+" calls", func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				n := newNode(t)
				n.Start(t, "--bootstrap-expect", "1").ExpectReady(t)
				old := openOldBus(t, clusterSecrets, gatewaySecrets)
				_, err := old.Dial(t.Context(), bus.Target{Addr: n.BusAddr}, bus.LaneDecide)
				if !strings.Contains(fmt.Sprint(err), upgradeAdvice) {
					t.Errorf("the old %s gets %v", role, err)
				}
				expectAdvice(t, n)
			})
		})
		t.Run("a "+role+" calls an old node", func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				old, ln := openOldBus(t, secrets, gatewaySecrets), servertest.Listen(t)
				for _, lane := range []bus.Lane{bus.LaneControl, bus.LaneSubscribe} {
					if _, err := old.Listen(lane); err != nil {
						t.Fatal(err)
					}
				}
				go func() { _ = old.Serve(ln) }()
				n := newNode(t)
				if role == "gateway" {
					n.SecretFile, n.Flags = "", append(n.Flags, "--role", "gateway")
				}
				n.Start(t, "--join", ln.Addr().String())
				expectAdvice(t, n)
			})
		})
	}
}

// asStoredAt turns a Raft log into one whose members have an old feature level, and have used no new feature.
func asStoredAt(level uint64) func(raftfsm.Command) raftfsm.Command {
	return func(c raftfsm.Command) raftfsm.Command {
		switch c := c.(type) {
		case raftfsm.Register:
			c.Level = level
			return c
		case raftfsm.UseLevel:
			return raftfsm.NodeAdd{Name: "nobody"}
		}
		return c
	}
}

// All nodes of an old release stop, and only two of the three return.
func TestOldMemberNeverReturns(t *testing.T) {
	for _, test := range []struct {
		level uint64
		write string
		gaps  bool
	}{
		{3, "RL.POLICY.SET p LIMIT 1 WINDOW 1s", false},
		{9, "RL.POLICY.SET p LIMIT 100 WINDOW 1s PER - FAIR client", true},
	} {
		level := strconv.FormatUint(test.level, 10)
		t.Run("level "+level, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				s := newTestCluster(t, nil)
				dead, alive := s.Nodes[0], s.Nodes[1:]
				killAll(t, s.Nodes...)
				for _, n := range alive {
					damageLog(t, n, asStoredAt(test.level))
				}
				startTogether(t, alive...)
				expectAllServed(t, alive...)
				n := alive[0]
				status := n.Status(t)
				gaps := status["slots_awaiting_counts"] != "0"
				if gaps != test.gaps || status["feature_level_used"] != level {
					t.Errorf("after the takeover: %v", status)
				}
				c := harness.Dial(t, n.Addr, nil)
				c.Expect(t, "RL.ALLOW k 10 1h ID a ONCE", "[:1 ")
				if reply := c.Do(t, test.write); !strings.Contains(reply, "RL.NODE.REMOVE "+dead.Name) {
					t.Errorf("a write gets %s", reply)
				}

				c.Expect(t, "RL.NODE.REMOVE "+dead.Name, "+OK")
				harness.Dial(t, alive[1].Addr, nil).Expect(t, test.write, ":")
				if used := alive[1].Status(t)["feature_level_used"]; used != strconv.Itoa(raftfsm.MinLevel) {
					t.Errorf("the cluster uses level %s", used)
				}
			})
		})
	}
}
