package faults_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/testing/faultinject"
	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

const (
	seedCount    = "RLSERVER_TEST_SEEDS" // how many seeds TestRandomFaults runs, from RLSERVER_TEST_SEED on
	eventsPerRun = 8
	tourEvery    = 100 // seeds
	healsWithin  = time.Minute
	surveyEvery  = 400 * time.Millisecond

	maxMemory    = 1 << 20 // the least that a node accepts
	longestName  = 4000
	drainTimeout = 10 * time.Second
)

// TestRandomFaults draws faults and changes of members for a simulated cluster: of three nodes for an odd seed, and
// of five for an even one. Meanwhile clients ask for limits, and an office changes their quotas. No slot may have two
// owners, no strict limit may be exceeded, no acknowledged write may be lost, every count must be within the
// bounds of the ledger, and the cluster must heal.
//
// The faults are cuts, delays, crashes, clean stops, nodes that are slow, keep stalling or have a closed bus port,
// disks that are slow or hang, starts with a wrong date, and floods of visitors into 1 MiB of memory. A slow disk
// takes 150 or 400 ms for each sync. A hanging disk recovers within four seconds, or its node is killed or exits by
// itself. A crash may then also lose the changes that the disk has held up, and that node may learn of policies and
// records later. Every tenth schedule, including one of the first three, begins with the crash of both copies
// of some slots. Their nodes return after the takeover, and the counts must then be exact.
//
// The 120 customers use their quotas, retry with ONCE, settle reservations, and get refunds, grants, resets and billing dates that pass.
// Some get their first record during the run, and others a changed billing date that has waited for the end of their window.
// Some plans have overage, prices give some of the costs, and some busy clients count by API key. An operator sets wrong
// tiers, buckets and billing dates and undoes that, tries in vain to change the windows of a quota, lists the usage, and
// backs up and restores. A bucket with PREFETCH, or in every third schedule FAIR, must count every request that passed
// unless its owner has failed, and no more than those if nothing has. Some keys of RL.ALLOW have six limits, and get
// refunds, resets and restores too.
//
// In two of seven schedules, the callers first make one node the home, and later move or scatter. The rules are the same.
//
// With -tags invariants, the nodes also panic if one starts to serve a slot that another may still serve, if a Raft
// term falls, if members apply different entries at one index or differ in their state at every 16th, or if a count
// breaks a rule of state/account/DESIGN.md.
//
// Here a seed fixes the events, but neither Raft's timeouts nor the order of goroutines. TestRepeatableFaults fixes those too.
func TestRandomFaults(t *testing.T) { forEachSeed(t, simulateSeed) }

// forEachSeed runs the seeds that the environment names, side by side.
func forEachSeed(t *testing.T, run func(t *testing.T, seed uint64, results *results)) {
	t.Helper()
	first, results := numberIn(t, soakSeed, "1"), newResults()
	t.Cleanup(func() { results.check(t) })
	for i := range numberIn(t, seedCount, "3") {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			t.Parallel()
			run(t, first+i, results)
		})
	}
}

// numberIn returns the number in an environment variable.
func numberIn(t *testing.T, variable, otherwise string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(variable), otherwise), 10, 64)
	if err != nil {
		t.Fatalf("%s must be a whole number: %v", variable, err)
	}
	return n
}

// The cluster looks whole until a removal has begun to drain its node.
func TestRepairAwaitsARemoval(t *testing.T) {
	servertest.Long(t)
	servertest.Simulate(t, func(t *testing.T) {
		r := newRandomRun(t, 2, newResults())
		r.traffic = startTraffic(t, r.processes(), true)
		_, followers := harness.WaitLeader(t, r.Nodes...)
		removed := followers[0]
		r.unwanted[removed] = true
		for _, n := range r.Nodes {
			servertest.Network(t).Delay("127.0.0.1", n.IP, 200*time.Millisecond)
		}
		r.operate("RL.NODE.REMOVE " + removed.Name)
		if slices.Contains(r.repair(), removed) {
			t.Errorf("%s counts as a member of the healed cluster", removed.Name)
		}
	})
}

func simulateSeed(t *testing.T, seed uint64, results *results) {
	t.Helper()
	servertest.Simulate(t, func(t *testing.T) { newRandomRun(t, seed, results).run() })
}

// randomRun is the cluster of one seed.
type randomRun struct {
	*testCluster

	t       *testing.T
	seed    uint64
	random  *rand.Rand
	flags   []string // of every node and the gateway
	gateway *harness.Node
	traffic *traffic
	office  *office

	ledger  quotaLedger
	history history // its lock also guards events, and Nodes against other goroutines
	events  []string
	results *results
	healed  bool
	cure    func() // ends the last ailment

	judgedUntil  time.Time      // see judgedFor
	gatewayStart time.Time      // of its present process
	unanswered   sync.WaitGroup // the commands that operate has sent

	down     map[*harness.Node]bool // crashed, or told to stop
	unwanted map[*harness.Node]bool // its removal was asked for, with whatever result
}

func newRandomRun(t *testing.T, seed uint64, results *results) *randomRun {
	t.Helper()
	r := &randomRun{
		t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 1)), results: results, history: history{flooded: never()},
		down: map[*harness.Node]bool{}, unwanted: map[*harness.Node]bool{}, cure: func() {},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("make repeat SEED=%d draws these events:\n%s", seed, strings.Join(r.events, "\n"))
		}
	})
	r.flags = []string{
		"--gateway-secret-file", servertest.WriteFile(t, "secret", strings.Repeat("g", 32)),
		"--max-memory", fmt.Sprint(maxMemory), "--max-key", fmt.Sprint(longestName), "--drain-timeout", drainTimeout.String(),
	}
	r.testCluster = newTestClusterOf(t, 5-2*int(seed%2), func(_ int, n *harness.Node) { r.prepare(n) }, r.flags...)
	r.gateway = &harness.Node{Name: "gateway", Dir: t.TempDir(), Host: r.Nodes[0].Host + "00"}
	r.gateway.Flags = append(r.joinFlags(), "--role", "gateway")
	r.gateway.Start(t).ExpectReady(t)
	r.office = openOffice(r, seed)
	return r
}

func (r *randomRun) prepare(n *harness.Node) {
	if hasHomes(r.seed) {
		n.Env = append(n.Env, fmt.Sprint(faultinject.HomeAfter, "=", homeAfter))
	}
}

// run causes the events, heals the cluster, and checks it. A tour then does everything once that can be refused.
func (r *randomRun) run() {
	r.traffic = startTraffic(r.t, r.processes(), !hasHomes(r.seed))
	r.traffic.every(surveyEvery, r.survey)
	r.keepKnocking()
	r.keepKeysBusy()
	for _, n := range r.processes() {
		r.keepBusy(n)
	}
	r.keepGreedy(r.Nodes[0])
	crowd := r.startCrowd()
	workers := r.startWorkers()
	visitors := r.startLogins()
	<-time.After(unsaved)
	if !r.office.backup() {
		r.t.Fatal("the first backup has failed")
	}
	draws, kinds := eventsPerRun, append(r.faults(), r.commands()...)
	if beginsWithReturn(r.seed) { // it needs spread slots, so the callers gather afterwards
		r.loseAndReturnCounts()
		draws -= eventsOfReturn
	}
	if hasHomes(r.seed) {
		kinds = append(kinds, r.gather().events()...)
	}
	r.office.work()
	for _, event := range deck(r.random, kinds)[:draws] {
		r.pause()
		r.do(event)
	}
	r.pause()
	members := r.repair()
	r.traffic.stopAndCheck(append(members, r.gateway))
	r.healed = true
	r.knockInVain()
	r.readHealed(members)
	r.expectNoDebt(members[0])
	r.expectOutcomes()
	resets, ok := r.office.changes(members[0], "--kind", "bucket")
	if !ok {
		r.t.Error("the healed cluster has no history")
	}
	listed := time.Now()
	if r.seed%tourEvery == 1 {
		r.tour(members)
	}
	r.history.served = harness.ReadServed(r.t, r.served)
	r.office.expectResetsRecorded(resets, listed)
	r.auditCrowd(crowd)
	r.auditWorkers(workers)
	r.auditLogins(visitors)
	wrong := r.ledger.audit(&r.history, r.results)
	if len(wrong) > 0 {
		slices.SortFunc(wrong, func(a, b string) int { return len(a) - len(b) })
		r.t.Errorf("%d accounts are wrong, such as these:\n%s", len(wrong), strings.Join(wrong[:min(len(wrong), 3)], "\n"))
	}
}

// readHealed reads all accounts when every unit has arrived, before and after it undoes the remaining mistakes.
func (r *randomRun) readHealed(members []*harness.Node) {
	for _, n := range r.Nodes {
		if !slices.Contains(members, n) {
			r.history.removed = append(r.history.removed, n.Name)
		}
	}
	r.office.entrances = append(slices.Clone(members), r.gateway)
	<-time.After(time.Second) // nodes send unpaid units four times per second
	r.survey()
	r.office.readMistaken(members[0])
	r.office.undoAll(members[0])
	r.office.readAll(members[0])
	if !r.office.backup() { // it also has the buckets that no request reaches any more
		r.t.Error("the healed cluster makes no backup")
	}
}

// tour shows that the healed cluster accepts each kind of event, however few the seeds are.
func (r *randomRun) tour(members []*harness.Node) {
	accept := func(kinds []eventKind) {
		for _, kind := range kinds {
			if <-time.After(time.Millisecond); !kind.do() {
				r.t.Errorf("the healed cluster refuses the event %q", kind.name)
			}
		}
	}
	commands := r.commands()
	accept(commands[:1]) // the flood
	const ample = "64mb" // a full memory refuses restores and slots
	r.flags[slices.Index(r.flags, "--max-memory")+1] = ample
	for _, n := range members {
		n.Do(r.t, "CONFIG SET maxmemory "+ample)
	}
	clear(r.office.reserved) // or all customers may have a reservation already
	accept(r.office.operations())
	r.readHealed(members)
	accept(commands[1:])
}

// do causes an event, and counts it.
func (r *randomRun) do(kind eventKind) { r.results.countEvent(kind.name, kind.do()) }

func (r *randomRun) survey() {
	var nodes []*harness.Node
	r.history.record(func() { nodes = r.Nodes })
	r.history.survey(r.t, nodes)
}

// keepBusy starts a client that charges the busy accounts through one node, even if that is cut off.
func (r *randomRun) keepBusy(n *harness.Node) {
	busy := slices.DeleteFunc(slices.Clone(r.ledger.accounts), func(a *account) bool { return !a.plan.busy })
	r.traffic.every(430*time.Millisecond, func() {
		r.ask(n, busy, func(a *account) (string, *entry) { return chargeOf(a, 1) })
	})
}

func (r *randomRun) processes() []*harness.Node { return append(slices.Clone(r.Nodes), r.gateway) }

func (r *randomRun) joinFlags() []string {
	var buses []string
	for _, n := range r.Nodes {
		buses = append(buses, n.Host+":17379")
	}
	return append(slices.Clone(r.flags), "--join", strings.Join(buses, ","))
}

func (r *randomRun) note(format string, args ...any) {
	r.history.record(func() { r.events = append(r.events, clockTime(time.Now())+" "+fmt.Sprintf(format, args...)) })
}

// pause lets the next event fall into a handover, an election, a takeover or the move of a vote.
func (r *randomRun) pause() {
	longest := pick(r.random, []time.Duration{20 * time.Millisecond, time.Second / 2, 2 * time.Second, 2 * time.Second, 8 * time.Second})
	<-time.After(time.Duration(r.random.Int64N(int64(longest))))
}

func pick[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

func shuffled[T any](random *rand.Rand, all []T) []T {
	all = slices.Clone(all)
	random.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	return all
}

// repair ends all faults, waits until the operator's commands have ended and the cluster has healed, and returns its members.
func (r *randomRun) repair() (members []*harness.Node) {
	r.healLinks()
	r.restartAll()
	r.unanswered.Wait()
	<-time.After(time.Until(r.history.linksGoodFrom(time.Now()))) // a command that a cut has held back may still take effect
	<-time.After(time.Until(r.judgedUntil))
	for begun := time.Now(); ; <-time.After(time.Second / 2) {
		members, flaw := r.inspect()
		if flaw == "" {
			return members
		}
		if time.Since(begun) > healsWithin {
			r.t.Fatalf("the cluster has not healed within %s: %s", healsWithin, flaw)
		}
	}
}

// inspect returns the members, and what keeps the cluster from being whole. It ends every drain.
func (r *randomRun) inspect() (members []*harness.Node, flaw string) {
	asked := r.wanted()[0]
	list, _ := r.send(asked, "RL.NODE.LIST") // after an error, a wanted node is missing
	for _, n := range r.Nodes {
		switch {
		case strings.Contains(list, "[name "+n.Name+" "):
			members = append(members, n)
			_, _ = r.send(asked, "RL.NODE.UNDRAIN "+n.Name) // after an error, the node has no slots
		case !r.unwanted[n]:
			return nil, n.Name + " is no member: " + list
		}
	}
	_, _ = r.send(asked, "RL.SLOT.REBALANCE on")
	for _, n := range members {
		n.Addr = clientAddr(n)
		status := n.Status(r.t)
		for field, want := range wholeStatus(len(members)) {
			if status[field] != want {
				return nil, fmt.Sprintf("%s should have %s %s: %v\n%s", n.Name, field, want, status, list)
			}
		}
		if mayOwn := status["home"] == "" || status["home"] == n.Name; mayOwn == (status["slots_owned"] == "0") {
			return nil, fmt.Sprintf("%s owns %s slots, and the home is %q: %s", n.Name, status["slots_owned"], status["home"], list)
		}
	}
	return members, ""
}

// wanted returns the nodes that must stay members.
func (r *randomRun) wanted() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(r.Nodes), func(n *harness.Node) bool { return r.unwanted[n] })
}

// send sends a command to a node, which need not be ready.
func (r *randomRun) send(n *harness.Node, command string) (string, error) {
	replies, err := exchange(r.t, n, command)
	return strings.Join(replies, ""), err
}
