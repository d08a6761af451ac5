package cluster_test

import (
	"crypto/x509"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// expectStatus checks the exit code of rlserver status, and that its output has the texts.
func expectStatus(t *testing.T, n *harness.Node, exit int, texts ...string) {
	t.Helper()
	got, status := runStatus(t, n)
	for _, text := range texts {
		if got != exit || !strings.Contains(status, text) {
			t.Errorf("want exit %d and %q, got %d and %s", exit, text, got, status)
		}
	}
}

func TestStatusAfterADeath(t *testing.T) {
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T) {
				all := harness.BalancedNodes(t)
				harness.WaitReplicated(t, servertest.Timeout, all...)
				dead, others := harness.WaitLeader(t, all...)
				if role == "follower" {
					dead, others[0] = others[0], dead
				}
				dead.Kill(t)
				for range 100 {
					<-time.After(50 * time.Millisecond) // in simulated time
					expectOnlyDeath(t, others[0], dead)
				}
				expectProblems(t, others[0], "Problem: "+dead.Name+" is down or unreachable, but limits hold, because")
				expectStatus(t, others[0], 1, "cannot lose another voter")
			})
		})
	}
}

// expectOnlyDeath checks that the first sentence is about the limits, and that no running node is to be started.
func expectOnlyDeath(t *testing.T, asked, dead *harness.Node) {
	t.Helper()
	findings := statusOf(t, asked).Findings
	if len(findings) == 0 {
		t.Fatal("there is no finding")
	}
	if first, _, _ := strings.Cut(findings[0].Problem, "."); findings[0].Node != dead.Name || !strings.Contains(first, "limits") {
		t.Fatalf("the first finding is %+v", findings[0])
	}
	for _, f := range findings[1:] {
		if strings.Contains(f.Action, "Start") || strings.Contains(f.Problem, "counts") {
			t.Fatalf("a further finding is %+v", f)
		}
	}
}

func TestStatusWaits(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		all := harness.BalancedNodes(t)
		all[2].Kill(t)
		expectRun(t, "status --wait 5s", 1, "limits hold", all[0])
		expectRun(t, "status --wait 1s", 1, "If this node is down", all[2])

		var got servertest.Result
		var script sync.WaitGroup
		addr, begun := all[2].AdminAddr, time.Now()
		script.Go(func() { got = harness.Run(t, "status", "--wait", "2m", "--url", "http://"+addr) })
		all[2].Start(t, "--admin-addr", addr)
		script.Wait()
		if got.Exit != 0 || strings.Count(got.Stdout, "Per second") != 1 || time.Since(begun) > time.Minute {
			t.Errorf("after %s: %+v", time.Since(begun), got)
		}
	})
}

func TestOnlyLastingRefusalsAreRed(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		n := startMember(t, "--password", "right", "--admin-password", "for the admin")
		status := "status --password-file " + servertest.WriteFile(t, "right", "for the admin")
		mistype := func() { harness.Dial(t, n.Addr, nil).Do(t, "AUTH wrong") }
		for range 3 {
			mistype()
		}
		expectRun(t, status, 0, "Note:    n1 refused the user default", n)

		wrong := "status --wait 2m --password-file " + servertest.WriteFile(t, "wrong", "typo")
		keepDoing(func() { expectRun(t, wrong, 1, "401", n) })
		expectRun(t, status, 0, "(6 times", n)

		keepDoing(mistype)
		expectRun(t, status, 1, "Problem: n1 refused the user default", n)
		expectRun(t, status+" --wait 30s", 0, "Note:    n1 refused the user default", n)
	})
}

func TestStatusReportsCertificates(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		const day = 24 * time.Hour
		ca := servertest.NewAuthority(t, "ours")
		certFile, keyFile := servertest.WriteFile(t, "cert", ""), servertest.WriteFile(t, "key", "")
		renew := func(life time.Duration) (end string) {
			template := &x509.Certificate{NotBefore: time.Now().Add(-day), NotAfter: time.Now().Add(life)}
			cert, key := servertest.KeyPair(t, ca, template)
			servertest.ReplaceFile(t, certFile, cert)
			servertest.ReplaceFile(t, keyFile, key)
			<-time.After(4 * time.Second) // in simulated time, for the reload and the gateway's report
			return template.NotAfter.UTC().Format(time.DateTime)
		}
		member := startMember(t, withGateways(t)...)
		end := renew(29 * day)
		startGateway(t, "g1", member, "--tls-addr", "127.0.0.1:0", "--tls-cert", certFile, "--tls-key", keyFile)
		<-time.After(2 * time.Second) // in simulated time, for the gateway's report
		expectStatus(t, member, 0, "Note: The certificate in --tls-cert of g1 expires on "+end)

		end = renew(5 * time.Second)
		<-time.After(3 * time.Second) // in simulated time
		expectStatus(t, member, 1, "Problem: The certificate in --tls-cert of g1 expired on "+end)

		renew(31 * day)
		if exit, status := runStatus(t, member); exit != 0 || strings.Contains(status, "certificate") {
			t.Errorf("after the renewal: %s", status)
		}
	})
}

func TestRemoveWarnsOfTwoVoters(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T) {
		leader, others := harness.WaitLeader(t, harness.BalancedNodes(t)...)
		expectRun(t, "cluster remove "+others[0].Name, 0, "warning: without "+others[0].Name+", the cluster cannot lose", leader)
		others[0].ExpectExit(t, "removed")
		expectStatus(t, leader, 0, "Note: The cluster has fewer than three voters, so it cannot lose one.")
	})
}
