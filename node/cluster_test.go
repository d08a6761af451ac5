package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/internal/testing/servertest/leaks"
	"github.com/rlserver/rlserver/state"
)

const testGatewaySecret = "the secret of all gateways"

func memberArgs(t *testing.T, name string, more ...string) []string {
	t.Helper()
	return append([]string{
		"--node-name", name, "--bus-addr", anyPort, "--on-error", "error",
		"--cluster-secret-file", servertest.WriteFile(t, "secret", "the secret of all members"),
		"--gateway-secret-file", servertest.WriteFile(t, "secret", testGatewaySecret),
	}, more...)
}

func gatewayArgs(t *testing.T, join string, more ...string) []string {
	t.Helper()
	return append([]string{
		"--role", "gateway", "--join", join, "--on-error", "error",
		"--gateway-secret-file", servertest.WriteFile(t, "secret", testGatewaySecret),
	}, more...)
}

// Members and gateways run in one process, some of them without a client listener.
func TestClusterInOneProcess(t *testing.T) {
	leaks.Check(t)
	servertest.Simulate(t, func(t *testing.T) {
		a := startNode(t, Options{}, memberArgs(t, "a", "--bootstrap-expect", "1", "--addr", anyPort, "--redirect")...)
		expectReply(t, a, "RL.SLOT.REBALANCE OFF", "+OK")
		argsOfB := memberArgs(t, "b", "--join", a.BusAddr(), "--dir", t.TempDir())
		b := startNode(t, Options{}, argsOfB...)
		c := startNode(t, Options{}, memberArgs(t, "c", "--join", a.BusAddr(), "--announce-addr", "c.invalid:7379")...)
		servertest.Eventually(t, "a reaches b and c", func() bool { return a.member.Alive(b.member.ID()) && a.member.Alive(c.member.ID()) })
		for _, name := range []string{"b", "c"} { // move the slot of key "b" to node b, and that of "c" to node c
			expectReply(t, a, fmt.Sprintf("RL.SLOT.MOVE %d %[1]d %s", state.Slot([]byte(name)), name), "+OK")
		}
		gateway := startNode(t, Options{}, gatewayArgs(t, b.BusAddr(), "--addr", anyPort)...)
		hiddenGateway := startNode(t, Options{}, gatewayArgs(t, a.BusAddr())...)

		expectCharge(t, a, "b", 9) // forwarded despite --redirect, because b has no address
		expectCharge(t, gateway, "b", 8)
		expectReply(t, a, "RL.ALLOW c 10 1h", fmt.Sprintf("-MOVED %d c.invalid:7379", state.Slot([]byte("c"))))
		// Cluster clients need an address for every slot. Node b has none, so its slot is listed as part
		// of node a's first range.
		expectReply(t, a, "CLUSTER SLOTS", fmt.Sprintf("*3\r\n*3\r\n:0\r\n:%d\r\n", state.Slot([]byte("c"))-1))
		expectReply(t, a, "RL.POLICY.SET p LIMIT 1 WINDOW 1m", ":")
		servertest.Eventually(t, "the gateway has the policy", func() bool { return hiddenGateway.policies.View().Len() == 1 })

		expectReply(t, a, "RL.NODE.REMOVE c", "+OK")
		if err := c.Wait(); err == nil || !strings.Contains(err.Error(), "was removed") || !errors.Is(c.Close(), err) {
			t.Errorf("the removed node ended with %v", err)
		}

		noError(t, b.Close())
		startNode(t, Options{}, argsOfB...)
		servertest.Eventually(t, "a reaches the key's owner again", func() bool {
			kind, _ := replyStart(t, a, "RL.ALLOW b 10 100d PEEK", 1)
			return kind == "*"
		})
		expectCharge(t, a, "b", 7)
	})
}

func TestCloseWithoutACluster(t *testing.T) {
	leaks.Check(t)
	silent, err := net.Listen("tcp", anyPort)
	noError(t, err)
	defer silent.Close()
	for _, args := range [][]string{memberArgs(t, "a", "--join", silent.Addr().String()), gatewayArgs(t, silent.Addr().String())} {
		n := launchNode(t, Options{}, args...)
		conn, err := silent.Accept() // the node now waits for the handshake
		noError(t, err)
		if err := n.WaitReady(endedContext()); !errors.Is(err, context.Canceled) {
			t.Errorf("WaitReady: %v", err)
		}
		noError(t, n.Close())
		conn.Close()
	}
}
