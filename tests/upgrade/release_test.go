package upgrade_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestLastRelease runs the last release and the current code side by side. Both are built with fault injection,
// so that a busy machine causes no timeout of a forwarded request.
func TestLastRelease(t *testing.T) {
	servertest.Long(t)
	last := buildRelease(t, "last", "-tags=faultinject")
	current := release{program: harness.Binary(t), level: last.level} // it stores only what the release can read

	// The cases mostly wait, so all run at once, however few the cores are.
	var cases sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"upgrade":         func(t *testing.T) { testRolling(t, last, current) },
		"awaited-counts":  func(t *testing.T) { testAwaitedCounts(t, last, current) },
		"secrets":         func(t *testing.T) { testSecrets(t, last, current) },
		"rollback":        func(t *testing.T) { testRolling(t, current, last) },
		"rollback-killed": func(t *testing.T) { testKilled(t, current, last) },
		"rollback-backup": func(t *testing.T) { testBackup(t, current, last) },
	} {
		cases.Go(func() { t.Run(name, test) })
	}
	cases.Wait()
}

// testRolling takes three nodes and two gateways from one program to the other, one at a time and under load.
// Nothing that is stored or confirmed may be lost, and no limit may be exceeded.
func testRolling(t *testing.T, from, to release) {
	t.Helper()
	secretFile := servertest.WriteFile(t, "secret", "the secret of the upgrade tests' gateways\n")
	secret := []string{"--gateway-secret-file", secretFile}
	c := newProcesses(t, from, 3, secret...)
	members := slices.Clone(c.nodes)
	var buses []string
	for _, n := range members {
		buses = append(buses, strings.Fields(n.kept)[1])
	}
	for _, name := range []string{"early", "late"} {
		flags := []string{"--role", "gateway", "--join", strings.Join(buses, ","), "--http-addr", "127.0.0.1:0"}
		gateway := c.add(name, "", append(flags, secret...)...)
		gateway.gateway, gateway.Program = true, from.program
	}
	earlyGateway, lateGateway := c.nodes[3], c.nodes[4]
	c.start(c.nodes[0])
	c.start(c.nodes[1:]...)
	c.settle()

	d := &data{cluster: c}
	d.store(loadPrefix)
	d.always = append(d.always, d.storeStrict(syscall.SIGTERM))
	d.policy("resets", "LIMIT 10 WINDOW 48h ALGO fixed-window")
	d.policy("operations", "LIMIT 10 WINDOW "+window)
	d.recordAll()
	load := startLoad(d)

	restart := func(n *node, program string) {
		t.Helper()
		c.restart(n, program)
		load.chargeAll()
		c.change(operations(fmt.Sprint("at-", c.status(n, "applied"))))
		for _, q := range d.quotas {
			c.change(q.useOne(false))
			q.more++
		}
		s := d.script()
		c.check(s.always, s.before)
	}

	// One gateway changes before all nodes, and the other after them.
	restart(earlyGateway, to.program)

	// The followers change first, so that a leader of each program has a follower of the other.
	leader := c.leader()
	for _, n := range members {
		if n != leader {
			restart(n, to.program)
		}
	}
	for c.leader() == leader {
		restart(leader, from.program)
	}
	c.checkSubcommands(leader, to.program)
	c.checkSubcommands(c.leader(), from.program)
	restart(leader, to.program)
	upgrades := to.program == harness.Binary(t)
	if upgrades {
		c.awaitNewFeature("-ERR gateway late is too old")
	}
	restart(lateGateway, to.program)
	if upgrades { // the undos need the same feature level
		c.awaitNewFeature(":")
	}

	load.stopAndCheck()
	c.finish(d.script())
}

// awaitNewFeature waits until the use of a feature that the last release lacks gets a reply with the given start. The
// members expect an old gateway for some seconds after it has stopped.
func (c *cluster) awaitNewFeature(want string) {
	c.t.Helper()
	const set = "RL.POLICY.SET only-overage TIER only-overage LIMIT 0 OVERAGE 5 WINDOW 1d ALGO fixed-window"
	c.eventually(func() error {
		got, err := c.members()[0].Try(set)
		if err == nil && !strings.HasPrefix(got, want) {
			err = fmt.Errorf("%s: got %s, want %s", set, got, want)
		}
		return err
	})
}

func (c *cluster) leader() (found *node) {
	c.t.Helper()
	c.eventually(func() error {
		for _, found = range c.members() {
			if c.status(found, "leader") == found.Name {
				return nil
			}
		}
		return errors.New("no member is the leader")
	})
	return found
}

// operations reads, refunds and resets buckets of all owners. As the members take turns, each of them reaches
// every owner with every operation. It also changes a policy through each member.
func operations(prefix string) (steps []step) {
	const keys = 36 // enough for every member to have keys of every owner
	for _, s := range []step{
		{"RL.ALLOW KEY 10 366d COST 8", having("allowed=1 remaining=2")},
		{"RL.REFUND KEY 3", "3 5"},
		{"RL.INSPECT KEY", having("algorithm=token-bucket burst=10 key=KEY limit=10 remaining=5")},
		{"EXISTS KEY unknown KEY", "2"},
		{"TTL KEY", "4392h"},
		{"OBJECT ENCODING KEY", "token-bucket"},
		{"RL.RESET KEY", "1"},
		{"RL.REFUND KEY 3", "0 null"},
		{"TYPE KEY", "none"},

		{"RL.CHECK KEY TIER operations COST 8", having("allowed=1 remaining=2")},
		{"RL.REFUND KEY 1 POLICY operations", "1 3"},
		{"RL.INSPECT KEY POLICY operations", having("policy=operations remaining=3")},
		{"RL.USAGE KEY TIER operations", having("limit=10 remaining=3 used=7")},
		{"RL.RESET KEY POLICY operations", "1"},
		{"RL.RESET KEY POLICY operations", "0"},
	} {
		for i := range keys {
			key := strings.NewReplacer("KEY", fmt.Sprint(prefix, "-", i))
			steps = append(steps, step{key.Replace(s.request), key.Replace(s.reply)})
		}
	}
	// The reset of a quota waits for its owner and its replica.
	for i := range 6 {
		steps = append(steps,
			step{fmt.Sprintf("RL.CHECK %s-%d TIER resets", prefix, i), having("remaining=9")},
			step{fmt.Sprintf("RL.RESET %s-%d POLICY resets", prefix, i), "1"})
	}
	for i := range 3 {
		set := fmt.Sprintf("RL.POLICY.SET %[1]s-%[2]d TIER %[1]s-%[2]d LIMIT 5 WINDOW 1m", prefix, i)
		steps = append(steps, step{set, more})
	}
	return steps
}

// checkSubcommands checks that n knows the health and the traffic of every process, and serves the subcommands
// of another program.
func (c *cluster) checkSubcommands(n *node, program string) {
	c.t.Helper()
	c.eventually(func() error {
		if status := c.ask(n, "GET /v1/status"); strings.Contains(status, "unknown for") {
			return fmt.Errorf("%s lacks a report: %s", n.Name, status)
		}
		return nil
	})
	c.eventually(func() error {
		top := c.send(n, "RL.TOP", "ASKED", "POLICY", "*", "WITHNODES").([]any)
		if missing := top[2].([]any); len(missing) > 0 {
			return fmt.Errorf("RL.TOP lacks the figures of %q", missing)
		}
		return nil
	})
	policies := "policies: [{name: via-" + n.Name + ", tier: via, limit: 7, window: 1d}]\n"
	file := servertest.WriteFile(c.t, "policies.yaml", policies)
	for _, command := range [][]string{
		{"policies", "apply", "--keep", file},
		{"usage", loadPrefix + "-plans"},
		{"top"},
		{"history"},
		{"clients", "export"},
		{"backup", filepath.Join(c.t.TempDir(), backupFile)},
	} {
		run(c.t, program, append(command, "--url", n.adminURL())...)
	}
}

// testAwaitedCounts lets the counts of two dead nodes return in a cluster of both programs. The bases and the marks
// travel through the release's files and through a handover.
func testAwaitedCounts(t *testing.T, from, to release) {
	t.Helper()
	c := newProcesses(t, from, 5, "--sync", "always")
	s := c.storeAwaited()
	alive := c.members()
	dead := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.running })
	c.stop(syscall.SIGKILL, alive...)
	for _, n := range []*node{alive[0], alive[1], dead[0]} {
		n.Program = to.program
	}
	c.start(alive...)
	c.settle()
	c.restart(alive[2], to.program)
	c.finish(s)
}

// testKilled lets one program open the snapshots, the Raft log and the journals of the other, and undo its mistakes.
func testKilled(t *testing.T, from, to release) {
	t.Helper()
	c := newProcesses(t, from, 1, "--sync", "always")
	d := fillDirectories(c, true)
	d.always = append(d.always, d.storeStrict(syscall.SIGKILL))
	d.recordAll()
	c.stop(syscall.SIGKILL, c.nodes...)
	c.nodes[0].Program = to.program
	c.start(c.nodes...)
	c.finish(d.script())
}

// testBackup restores a backup of one program into an empty node of the other.
func testBackup(t *testing.T, from, to release) {
	t.Helper()
	folder := t.TempDir()
	s := newProcesses(t, from, 1).storeBackup(folder, true)
	c := newProcesses(t, to, 1)
	c.start(c.nodes...)
	c.run(c.nodes[0], "restore", filepath.Join(folder, backupFile))
	c.finish(s)
}
