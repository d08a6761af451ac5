package faults_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/tests/harness"
)

// strictLimit is a policy of TestRandomFaults, with the most requests that it may allow in an interval.
type strictLimit struct {
	tier, words string
	most        func(time.Duration) int
}

// strictLimits returns limits that the client of a single node exceeds, so that a second owner shows.
func strictLimits() []strictLimit {
	return []strictLimit{
		{"rate", "LIMIT 3 WINDOW 1s", func(d time.Duration) int { return 3 + int(3*d/time.Second) }},
		{"log", "LIMIT 4 WINDOW 2s ALGO sliding-log", func(d time.Duration) int { return 4 + 4*int(d/(2*time.Second)) }},
		{"quota", "LIMIT 100 WINDOW 1mo ALGO fixed-window", func(time.Duration) int { return 100 }},
	}
}

const clientsPerLimit = 5

// traffic asks for strict limits through every node, and writes policies, records and grants.
type traffic struct {
	t       *testing.T
	stopped <-chan struct{}
	stop    func()
	running sync.WaitGroup
	checks  []string // clientsPerLimit commands for each strict limit

	mu     sync.Mutex
	passed map[string][]harness.Admission // by command
	writes map[write]bool                 // true if acknowledged, false if refused; no entry if the outcome is unknown
}

// write is a change, and a command whose reply has the text proof once the change is stored.
type write struct{ command, read, proof string }

func nthWrite(n int) write {
	name := fmt.Sprint("w", n)
	return []write{
		{"RL.POLICY.SET " + name + " LIMIT 7 WINDOW 1s CLIENT " + name, "RL.POLICY.GET " + name, "limit 7 "},
		{"RL.CLIENT.SET " + name + " TIER gold", "RL.CLIENT.GET " + name, "tier gold"},
		{"RL.GRANT " + name + " 7 POLICY plan", "RL.USAGE " + name + " TIER plan", "granted :7"},
	}[n%3]
}

// startTraffic sets the policies, and starts the clients. The last of all is the gateway.
func startTraffic(t *testing.T, all []*harness.Node, withStrict bool) *traffic {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	tr := &traffic{t: t, stopped: ctx.Done(), passed: map[string][]harness.Admission{}, writes: map[write]bool{}}
	tr.stop = func() {
		cancel()
		tr.running.Wait()
	}
	t.Cleanup(tr.stop)
	for _, l := range strictLimits() {
		if !withStrict {
			break
		}
		all[0].Do(t, fmt.Sprintf("RL.POLICY.SET %s TIER %[1]s %s %s FORCE", l.tier, l.words, strictly))
		for i := range clientsPerLimit {
			tr.checks = append(tr.checks, fmt.Sprintf("RL.CHECK %d-%s TIER %[2]s", i, l.tier))
		}
	}
	all[0].Do(t, "RL.POLICY.SET plan TIER plan LIMIT 100 WINDOW 1mo ALGO fixed-window")
	harness.WaitPolicy(t, all, "plan")
	for i, n := range all {
		tr.askThrough(n)
		if i < len(all)-1 {
			tr.writeThrough(n, i*1_000_000)
		}
	}
	return tr
}

// every repeats do in the background until the traffic stops.
func (tr *traffic) every(pause time.Duration, do func()) {
	tr.running.Go(func() {
		for {
			select {
			case <-tr.stopped:
				return
			case <-time.After(pause):
				do()
			}
		}
	})
}

// askThrough starts a client that stays with one node, even if that is cut off.
func (tr *traffic) askThrough(n *harness.Node) {
	tr.every(150*time.Millisecond, func() {
		sent := time.Now()
		replies, _ := exchange(tr.t, n, tr.checks...) // the node may be down
		tr.mu.Lock()
		defer tr.mu.Unlock()
		for i, reply := range replies {
			switch check := tr.checks[i]; {
			case strings.HasPrefix(reply, "[:1 "):
				tr.passed[check] = append(tr.passed[check], harness.Admission{Sent: sent, Answered: time.Now()})
			case !strings.HasPrefix(reply, "[:0 ") && !isRefusal(reply):
				tr.t.Errorf("%s: %s: %s", n.Name, check, reply)
			}
		}
	})
}

// writeThrough starts a client that makes the writes after number last.
func (tr *traffic) writeThrough(n *harness.Node, last int) {
	tr.every(time.Second, func() {
		last++
		w := nthWrite(last)
		replies, err := exchange(tr.t, n, w.command)
		if err != nil || strings.Contains(replies[0], "outcome unknown") {
			return
		}
		tr.mu.Lock()
		defer tr.mu.Unlock()
		tr.writes[w] = !strings.HasPrefix(replies[0], "-")
	})
}

// stopAndCheck checks the limits, and that the nodes of a healed cluster decide and have the right writes.
func (tr *traffic) stopAndCheck(nodes []*harness.Node) {
	t := tr.t
	tr.stop()
	for i, check := range tr.checks {
		oracle := harness.Oracle{MaxAllowed: strictLimits()[i/clientsPerLimit].most}
		if over := oracle.Excess(tr.passed[check]); over > 0 {
			t.Errorf("%s: %d too many passed", check, over)
		}
	}
	if nonePassed := len(tr.checks) > 0 && len(tr.passed) == 0; nonePassed || len(tr.writes) == 0 {
		t.Errorf("%d clients passed, and %d writes were answered", len(tr.passed), len(tr.writes))
	}
	nodes[0].Do(t, "RL.POLICY.SET last LIMIT 1 WINDOW 1s TIER last")
	harness.WaitPolicy(t, nodes, "last")
	for _, n := range nodes {
		c := harness.Dial(t, n.Addr, nil)
		for _, check := range tr.checks {
			if reply := c.Do(t, check+" COST 0"); !strings.HasSuffix(reply, " :0]") {
				t.Errorf("%s: %s: %s, want the owner's decision", n.Name, check, reply)
			}
		}
		for w, acknowledged := range tr.writes {
			if reply := c.Do(t, w.read); strings.Contains(reply, w.proof) != acknowledged {
				t.Errorf("%s was acknowledged: %t, but %s has %s", w.command, acknowledged, n.Name, reply)
			}
		}
	}
}

func clientAddr(n *harness.Node) string { return n.Host + ":7379" }
func adminAddr(n *harness.Node) string  { return n.Host + ":8379" }

// exchange sends a pipeline on a new connection, and returns the replies that arrive.
func exchange(t *testing.T, n *harness.Node, commands ...string) (replies []string, err error) {
	t.Helper()
	if len(commands) == 0 {
		return nil, nil
	}
	c, err := harness.TryDial(t, clientAddr(n), nil)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if _, err := io.WriteString(c, strings.Join(commands, "\r\n")+"\r\n"); err != nil {
		return nil, err
	}
	for range commands {
		reply, err := c.Reply()
		if err != nil {
			return replies, err
		}
		replies = append(replies, reply)
	}
	return replies, nil
}
