package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const separateFinding = "are in separate clusters"

// ranAlone returns three stopped nodes that have each run standalone, and their bus addresses.
func ranAlone(t *testing.T) (nodes []*harness.Node, buses []string) {
	t.Helper()
	for i := range 3 {
		n := nodeWithHost(t, fmt.Sprint("n", i+1))
		secret := n.SecretFile
		n.SecretFile = ""
		n.Start(t).ExpectReady(t)
		n.Do(t, "RL.POLICY.SET quota LIMIT 100 WINDOW 1mo ALGO fixed-window")
		n.Do(t, fmt.Sprint("RL.CHECK acme COST ", 10*(i+1)))
		n.Stop(t)
		n.SecretFile = secret
		nodes, buses = append(nodes, n), append(buses, n.Host+":17379")
	}
	return nodes, buses
}

func TestSeparateClustersWithPeers(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		nodes, buses := ranAlone(t)
		for _, n := range nodes {
			n.Flags = []string{"--peers", strings.Join(buses, ","), "--bootstrap-expect", "3"}
		}
		expectSeparateUntilCured(t, nodes)
	})
}

func TestSeparateClustersWithJoin(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		nodes, buses := ranAlone(t)
		for _, n := range nodes[1:] {
			n.Flags = []string{"--join", buses[0]}
		}
		expectSeparateUntilCured(t, nodes)
	})
}

// expectSeparateUntilCured starts the nodes, and does what their finding says.
func expectSeparateUntilCured(t *testing.T, nodes []*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		n.Start(t).ExpectReady(t)
	}
	<-time.After(time.Minute)
	for _, n := range nodes {
		expectFinding(t, n, separateFinding)
	}
	backups := t.TempDir()
	run := func(args ...string) {
		if result := harness.Run(t, args...); result.Exit != 0 {
			t.Fatalf("%q: %+v", args, result)
		}
	}
	for _, n := range nodes[1:] {
		run("backup", "--url", "http://"+n.AdminAddr, filepath.Join(backups, n.Name))
		n.Stop(t)
		if err := os.RemoveAll(n.Dir); err != nil {
			t.Fatal(err)
		}
	}
	startTogether(t, nodes[1:]...)
	harness.WaitBalanced(t, nodes)
	for _, n := range nodes[1:] {
		run("restore", "--url", "http://"+n.AdminAddr, filepath.Join(backups, n.Name))
	}
	if usage := nodes[0].Do(t, "RL.USAGE acme"); harness.NumberAfter(usage, " used :") != 30 {
		t.Errorf("want the highest of the three counts, got %s", usage)
	}
	expectHealthyAfter(t, 10*time.Second, nodes...)
}

func TestStrangersAreNoSeparateCluster(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		nodes, buses := ranAlone(t)
		nodes[0].Start(t).ExpectReady(t)
		nodes[1].SecretFile = servertest.WriteFile(t, "secret", "the secret of somebody else")
		nodes[1].Start(t, "--join", buses[0]).ExpectReady(t)
		for _, probe := range []string{"", "GET / HTTP/1.0\r\n\r\n"} {
			c, err := servertest.SocketsOf(t).Dial(t.Context(), "tcp", buses[0])
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprint(c, probe)
			c.Close()
		}
		<-time.After(5 * time.Second)
		if status := adminGet(t, nodes[0], "/v1/status"); strings.Contains(status, separateFinding) {
			t.Error(status)
		}
	})
}
