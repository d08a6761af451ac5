package persistence_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	strictLimit  = 40
	strictWindow = 2 * time.Second
)

// steadyBound returns the most requests that a token or leaky bucket may allow in an interval of the
// given length: a full bucket (strictLimit) plus the refill. windowBound returns such a function for
// window algorithms: strictLimit for each whole window in the interval, and for each of the
// additional windows (besides) that the interval can touch.
func steadyBound(within time.Duration) int {
	return strictLimit + int(strictLimit*within/strictWindow)
}

func windowBound(besides int) func(time.Duration) int {
	return func(within time.Duration) int { return strictLimit * (int(within/strictWindow) + besides) }
}

func strictRules() []harness.Oracle {
	const strict = "ONERROR closed ONLOSS empty FORCE"
	return []harness.Oracle{
		{Algorithm: "token-bucket", OnLoss: strict, MaxAllowed: steadyBound},
		{Algorithm: "leaky-bucket", OnLoss: strict, MaxAllowed: steadyBound},
		{Algorithm: "sliding-log", OnLoss: strict, MaxAllowed: windowBound(1)},
		{Algorithm: "sliding-window", OnLoss: strict, MaxAllowed: windowBound(2)},
		{Algorithm: "fixed-window", OnLoss: strict, MaxAllowed: windowBound(2)},
	}
}

// admissions records, for each client, when its allowed requests were sent and answered. The test
// compares these times with the limit, across server restarts.
type admissions struct {
	mu sync.Mutex
	of map[string][]harness.Admission
}

// ask sends RL.CHECK for random clients and records the allowed requests, until the connection
// fails.
func (a *admissions) ask(t *testing.T, addr string, names []string, rng *rand.Rand) {
	t.Helper()
	c, err := harness.TryDial(t, addr, nil)
	if err != nil {
		return
	}
	defer c.Close()
	for {
		if a.check(c, names[rng.IntN(len(names))]) != nil {
			return
		}
	}
}

// check sends one RL.CHECK, and records it if it is allowed.
func (a *admissions) check(c *harness.Client, name string) error {
	sent := time.Now()
	reply, err := c.Try("RL.CHECK " + name)
	if err == nil && strings.HasPrefix(reply, "[:1 ") {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.of[name] = append(a.of[name], harness.Admission{Sent: sent, Answered: time.Now()})
	}
	return err
}

// TestStrictKeysKilled kills a server under load ten times. No strict bucket (ONLOSS empty: no units
// after a crash) may allow more requests in any interval than its algorithm permits. A policy with
// ONLOSS keep must allow too many, which proves that the test can detect lost charges.
func TestStrictKeysKilled(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	const kills, perRule, askers = 10, 3, 4
	dir, seed := t.TempDir(), rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	rules := strictRules()
	// However slow the machine is, the control's only unit is used, never refills, and is lost in the first kill.
	control := harness.Oracle{MaxAllowed: func(time.Duration) int { return 1 }}
	names := []string{"control"}
	s := harness.StartServer(t, "--dir", dir, "--sync", "1h")
	harness.Dial(t, s.Addr, nil).Expect(t, "RL.POLICY.SET control LIMIT 1 WINDOW 30d CLIENT control ONLOSS keep", ":")
	for i, r := range rules {
		for n := range perRule {
			names = append(names, r.Client(n))
			harness.Dial(t, s.Addr, nil).Expect(t, fmt.Sprintf("RL.POLICY.SET p%d-%d LIMIT %d WINDOW %s ALGO %s CLIENT %s %s",
				i, n, strictLimit, strictWindow, r.Algorithm, r.Client(n), r.OnLoss), ":")
		}
	}
	passed := admissions{of: map[string][]harness.Admission{}}
	for range kills {
		c := harness.Dial(t, s.Addr, nil)
		for _, name := range names { // the kill may come before any asker has started
			if err := passed.check(c, name); err != nil {
				t.Fatal(err)
			}
		}
		var asking sync.WaitGroup
		for range askers {
			own := rand.New(rand.NewPCG(rng.Uint64(), 1))
			asking.Go(func() { passed.ask(t, s.Addr, names, own) })
		}
		<-time.After(time.Duration(rng.Int64N(int64(1800 * time.Millisecond))))
		killServer(t, s)
		asking.Wait()
		s = harness.StartServer(t, "--dir", dir)
	}
	for _, r := range rules {
		sum, worst := 0, 0
		for n := range perRule {
			all := passed.of[r.Client(n)]
			sum, worst = sum+len(all), max(worst, r.Excess(all))
		}
		t.Logf("%s, %s: %d passed, at worst %d too many", r.Algorithm, r.OnLoss, sum, worst)
		if worst > 0 || sum == 0 {
			t.Errorf("%s passed %d too many", r.Algorithm, worst)
		}
	}
	if control.Excess(passed.of["control"]) == 0 {
		t.Error("nothing was lost: the kills were not hard enough")
	}
}

// TestStrictKeysStopped checks that strict buckets (ONLOSS empty), which a crash empties, keep their
// remaining units across a clean restart. This must also hold after an earlier crash.
func TestStrictKeysStopped(t *testing.T) {
	servertest.Long(t)
	t.Parallel()
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir)
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "RL.POLICY.SET fast LIMIT 1000 WINDOW 100s CLIENT fast ONERROR closed ONLOSS empty FORCE", ":")
	for i := range 5 {
		c.Expect(t, fmt.Sprintf("RL.POLICY.SET slow-%d LIMIT 100 WINDOW 30d CLIENT slow-%d ONERROR closed ONLOSS empty FORCE", i, i), ":")
		c.Expect(t, fmt.Sprintf("RL.CHECK slow-%d COST %d", i, 10*i+1), "[:1 ")
	}
	for range 3 {
		s.Stop(t)
		s = harness.StartServer(t, "--dir", dir)
		for i := range 5 {
			if got, want := remainingUnits(t, s.Addr, fmt.Sprintf("slow-%d", i)), 100-(10*i+1); got != want {
				t.Errorf("slow-%d: %d remain after a clean stop, want %d", i, got, want)
			}
		}
	}
	killServer(t, s)
	lost := time.Now()
	s = harness.StartServer(t, "--dir", dir)
	waiting := time.NewTicker(100 * time.Millisecond)
	defer waiting.Stop()
	for remainingUnits(t, s.Addr, "fast") < 5 { // the kill emptied this bucket; it refills 10 units a second
		<-waiting.C
		if time.Since(lost) > servertest.Timeout {
			t.Fatal("nothing comes back")
		}
	}
	for range 3 {
		before := remainingUnits(t, s.Addr, "fast")
		s.Stop(t)
		s = harness.StartServer(t, "--dir", dir)
		after, most := remainingUnits(t, s.Addr, "fast"), int(10*time.Since(lost).Seconds())+1
		if after < before || after > most {
			t.Errorf("%d remain after a clean stop and %d before, at most %d may", after, before, most)
		}
		for i := range 5 {
			if got := remainingUnits(t, s.Addr, fmt.Sprintf("slow-%d", i)); got != 0 {
				t.Errorf("slow-%d: %d remain after counts were lost", i, got)
			}
		}
	}
}

// remainingUnits returns the remaining units of a client.
func remainingUnits(t *testing.T, addr, name string) int {
	t.Helper()
	reply := harness.Dial(t, addr, nil).Do(t, "RL.CHECK "+name+" COST 0")
	var allowed, limit, left int
	if _, err := fmt.Sscanf(reply, "[:%d :%d :%d ", &allowed, &limit, &left); err != nil {
		t.Fatalf("%s: %s", name, reply)
	}
	return left
}

// After a clean stop, damage in the middle of the snapshot loses a few buckets. Those that are strict
// start empty, and nearly all others keep their units.
func TestDamagedSnapshot(t *testing.T) {
	const clients = 600
	dir := t.TempDir()
	s := harness.StartServer(t, "--dir", dir)
	c := harness.Dial(t, s.Addr, nil)
	c.Expect(t, "RL.POLICY.SET strict LIMIT 10 WINDOW 30d ONERROR closed ONLOSS empty FORCE", ":")
	for i := range clients {
		c.Expect(t, fmt.Sprintf("RL.CHECK c%d COST 3", i), "[:1 :10 :7 ")
	}
	s.Stop(t)
	files, err := filepath.Glob(filepath.Join(dir, "buckets", "*.snapshot"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	data, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	copy(data[len(data)/2:], strings.Repeat("\xff", 64))
	if err := os.WriteFile(files[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	s = harness.StartServer(t, "--dir", dir)
	c, empty := harness.Dial(t, s.Addr, nil), 0
	for i := range clients {
		switch reply := c.Do(t, fmt.Sprintf("RL.CHECK c%d", i)); {
		case strings.HasPrefix(reply, "[:0 "):
			empty++
		case !strings.HasPrefix(reply, "[:1 :10 :6 "):
			t.Errorf("c%d: %s", i, reply)
		}
	}
	if empty == 0 || empty > 10 || !strings.Contains(s.Log.String(), "may lack buckets") {
		t.Errorf("%d buckets are empty\n%s", empty, s.Log)
	}
}
