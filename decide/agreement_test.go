package decide_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/resp"
	"github.com/rlserver/rlserver/state"
	"github.com/rlserver/rlserver/tests/memcluster"
)

// TestClusterAgreesWithOneOwner sends the same random requests to a standalone server, one by one, and to
// three members and a gateway, in pipelines and over a network that delays and reorders replies.
//
// In the runs "exact", the denial caches are emptied before each batch, and every field of every result
// must be equal. In the runs "cached", only a denial from a cache may differ; see checkCachedDenial.
func TestClusterAgreesWithOneOwner(t *testing.T) {
	const seeds, shortSeeds = uint64(10), 3
	for mode, steps := range map[string]int{"exact": 400, "cached": 1500} {
		for seed := range seeds {
			t.Run(fmt.Sprint(mode, "/", seed), func(t *testing.T) {
				if seed >= shortSeeds && testing.Short() {
					t.Skip("make test-all runs it")
				}
				synctest.Test(t, func(t *testing.T) {
					a := newAgreement(t, seed, mode == "cached")
					for range steps {
						a.step()
					}
					a.compareBuckets()
					a.compareCounts()
				})
			})
		}
	}
}

// agreement is one run of TestClusterAgreesWithOneOwner.
type agreement struct {
	t      *testing.T
	random *rand.Rand
	work   *workload
	cached bool

	single    *memcluster.Node
	cluster   *memcluster.Cluster
	entry     int                // the node that receives the requests
	pipelines []*decide.Pipeline // one for each node

	// now is the time of the current batch. Owners decide at this time, even if the clock has moved on
	// while earlier replies were delayed, so that the standalone server can decide at the same time.
	now      int64
	requests []*memcluster.Message // in flight, in the order of sending
	replies  []func()              // in flight
	history  []string
}

// maxReplyDelay bounds the time by which the network delays the replies of a batch.
const maxReplyDelay = 3 * millisecond

func newAgreement(t *testing.T, seed uint64, cached bool) *agreement {
	t.Helper()
	clock := &memcluster.ManualClock{}
	cluster := memcluster.Options{Members: 3, Gateways: 1, Clock: clock, OnError: policy.OnErrorError}
	a := &agreement{
		t:       t,
		random:  rand.New(rand.NewPCG(seed, 0)),
		cached:  cached,
		single:  standalone(t, clock).Nodes[0],
		cluster: memcluster.New(t, cluster),
	}
	a.work = newWorkload(a.random, cached)
	a.single.MustSend(a.work.policies...)
	a.cluster.Nodes[0].MustSend(a.work.policies...)
	a.cluster.Link = func(m *memcluster.Message) { a.requests = append(a.requests, m) }
	for _, n := range a.cluster.Nodes {
		a.pipelines = append(a.pipelines, n.NewPipeline(plainCaller{}))
	}
	return a
}

func (a *agreement) node() *memcluster.Node { return a.cluster.Nodes[a.entry] }

// step lets time pass, and runs one batch or one blocking call.
func (a *agreement) step() {
	pause := pick[int64](a.random, 0, 0, 1, 1, 5, 20, 100) * millisecond
	if !a.cached || a.random.IntN(25) == 0 {
		a.entry = a.random.IntN(len(a.cluster.Nodes))
		// A cache does not know of the units that other nodes return, so it must expire first.
		if a.cached {
			pause += second
		}
	}
	if !a.cached {
		a.node().DeleteAllDenials()
	}
	a.cluster.Advance(pause)
	a.now = a.cluster.Now()
	a.history = append(a.history, fmt.Sprintf("at %d ms, node %d:", (a.now-memcluster.Start)/millisecond, a.entry))

	member := a.entry < 3 // a gateway may not reset
	switch n := a.random.IntN(10); {
	case n < 3 && !a.cached: // RL.ALLOW does not show whether the cache has answered
		a.runSession(a.drawBatch(func() request { return a.work.command(member) }))
	case n < 5:
		a.runPipeline(a.drawBatch(a.work.decision))
	case n < 7:
		r := a.work.decision()
		want := r.decide(a.t.Context(), a.single.Engine)
		a.compare(r, await(a, func() outcome { return r.decide(a.t.Context(), a.node().Engine) }), want)
	default:
		a.runCall(a.work.call(a.t.Context(), member))
	}
	a.deliverAll() // nobody waits for the requests of shadow policies
}

// drawBatch returns the requests of a pipeline. A check with several owners charges after the other
// requests of its batch, so no later request uses one of its buckets.
func (a *agreement) drawBatch(draw func() request) (batch []request) {
	var taken []string
	for range 1 + a.random.IntN(12) {
		r := draw()
		if slices.ContainsFunc(r.homes(), func(home string) bool { return slices.Contains(taken, home) }) {
			continue
		}
		if a.hasSeveralOwners(r) {
			taken = append(taken, r.homes()...)
		}
		batch = append(batch, r)
	}
	return batch
}

func (a *agreement) hasSeveralOwners(r request) bool {
	o := a.node().Ownership
	owner := func(home string) string { return o.Owner(state.Slot([]byte(home))) }
	return slices.ContainsFunc(r.homes(), func(home string) bool { return owner(home) != owner(r.key) })
}

// runPipeline runs a batch by the rules of decide.Pending.
func (a *agreement) runPipeline(batch []request) {
	var want []outcome
	for _, r := range batch {
		want = append(want, r.decide(a.t.Context(), a.single.Engine))
	}
	got := make([]outcome, len(batch))
	pendings := make([]decide.Pending, len(batch))
	record := func(i int, result *decide.Result, pending decide.Pending, err error) {
		got[i], pendings[i] = newOutcome(result, err), pending
	}
	// complete waits for the pending requests from first to before end.
	complete := func(first, end int) {
		asleep := 0
		for _, pending := range pendings[first:end] {
			if pending != nil {
				asleep++
				pending.Start(func() { asleep-- })
			}
		}
		for asleep > 0 {
			a.mustDeliver(true)
		}
		for i := first; i < end; i++ {
			if pendings[i] != nil {
				result, pending, err := pendings[i].Finish(a.now)
				record(i, result, pending, err)
			}
		}
	}
	for i, r := range batch {
		result, pending, err := r.start(a.pipelines[a.entry], a.now)
		record(i, result, pending, err)
		for pendings[i] != nil && pendings[i].Blocks() {
			complete(0, i)
			complete(i, i+1)
		}
	}
	complete(0, len(batch))
	for i, r := range batch {
		a.compare(r, got[i], want[i])
	}
}

// runSession runs a batch as RESP commands, which lets it contain refunds and resets.
func (a *agreement) runSession(batch []request) {
	var lines []string
	var want strings.Builder
	for _, r := range batch {
		lines = append(lines, r.String())
		want.WriteString(a.single.Send(r.String()))
	}
	a.history = append(a.history, lines...)
	s := a.node().Session
	for in := strings.Join(lines, "\r\n") + "\r\n"; in != ""; {
		n := copy(s.Buffer(), in)
		s.Received(n)
		in = in[n:]
	}
	for s.Process(a.now) == resp.StatusWait {
		woken := false
		s.Start(func() { woken = true })
		for !woken {
			a.mustDeliver(true)
		}
	}
	got := memcluster.Show(a.t, s.Output())
	s.Sent(len(s.Output()))
	if got != want.String() {
		a.fail("the session replied\n%swant\n%s", got, &want)
	}
}

// runCall runs a blocking method that never uses the denial cache.
func (a *agreement) runCall(c call) {
	want := c.run(a.single)
	got := await(a, func() string { return c.run(a.node()) })
	a.history = append(a.history, c.name+": "+got)
	if got != want {
		a.fail("want %s", want)
	}
}

// await runs the network until do has returned. The clock stands still, because a blocking method reads
// it again between its steps.
func await[T any](a *agreement, do func() T) (result T) {
	done := false
	go func() {
		result = do()
		done = true
	}()
	for synctest.Wait(); !done; synctest.Wait() {
		a.mustDeliver(false)
	}
	return result
}

// mustDeliver executes a random request or delivers a random reply. Only the requests from one node to
// another keep their order. If slow is set, time may pass first.
func (a *agreement) mustDeliver(slow bool) {
	if slow && a.cluster.Now() < a.now+maxReplyDelay && a.random.IntN(4) == 0 {
		a.cluster.Advance(millisecond)
	}
	if len(a.requests)+len(a.replies) == 0 {
		a.fail("a request waits, but no message is in flight")
	}
	i := a.random.IntN(len(a.requests) + len(a.replies))
	if i < len(a.replies) {
		deliver := a.replies[i]
		a.replies = slices.Delete(a.replies, i, i+1)
		deliver()
		return
	}
	chosen := a.requests[i-len(a.replies)]
	i = slices.IndexFunc(a.requests, func(m *memcluster.Message) bool { return m.From == chosen.From && m.To == chosen.To })
	m := a.requests[i]
	a.requests = slices.Delete(a.requests, i, i+1)
	reply, err := m.Execute(a.now)
	a.replies = append(a.replies, func() { m.Answer(reply, err) })
}

func (a *agreement) deliverAll() {
	for len(a.requests)+len(a.replies) > 0 {
		a.mustDeliver(false)
	}
}

func (a *agreement) compare(r request, got, want outcome) {
	a.history = append(a.history, fmt.Sprintf("%s: %+v", r, got))
	if a.cached && got.source == decide.SourceDenialCache {
		a.checkCachedDenial(r, got, want)
	} else if got != want {
		a.fail("want %+v", want)
	}
}

// checkCachedDenial checks what the denial cache promises. The owner would deny too, and the wait is not
// longer than the owner's, apart from the delay of its reply. The cache does not see the charges that
// follow a denial in its batch, or the other remote buckets of a check. So the bucket may be emptier than
// it reports, and another policy may be more restrictive.
func (a *agreement) checkCachedDenial(r request, got, want outcome) {
	const slackMS = maxReplyDelay/millisecond + 1 // one for rounding up twice
	switch {
	case r.id != "":
		a.fail("the cache answered a request with an ID")
	case got.Allowed != 0 || want.Allowed != 0 || want.err != "":
		a.fail("the cache may only repeat a denial; want %+v", want)
	case got.WaitMS == 0 || want.WaitMS >= 0 && (got.WaitMS < 0 || got.WaitMS > want.WaitMS+slackMS):
		a.fail("the cache reports a wrong wait; want %+v", want)
	case got.policy != want.policy:
		if len(r.homes()) == 1 && r.endpoint == "" && r.uri == "" && !r.hasRecord {
			a.fail("the cache names another policy; want %+v", want)
		}
	case got.Limit != want.Limit || got.ResetMS > max(want.ResetMS, want.WaitMS)+slackMS:
		a.fail("the cache describes another bucket; want %+v", want)
	}
}

// compareBuckets reads the buckets of all policies, which shows the charges of shadow policies.
func (a *agreement) compareBuckets() {
	a.now = a.cluster.Now()
	for _, r := range a.work.allChecks() {
		a.runCall(explainCall(a.t.Context(), r))
	}
}

// compareCounts checks that the nodes together have counted what the standalone server has.
func (a *agreement) compareCounts() {
	var got decide.Stats
	var gotPolicies decide.PolicyCount
	for _, n := range a.cluster.Nodes {
		addCounts(reflect.ValueOf(&got).Elem(), reflect.ValueOf(n.Stats()))
		addCounts(reflect.ValueOf(&gotPolicies).Elem(), reflect.ValueOf(n.PolicyTotals()))
	}
	want, wantPolicies := a.single.Stats(), a.single.PolicyTotals()
	got.GiveBackUnits[decide.GiveBackReturned] = 0 // only a check with several owners gives units back
	if a.cached {
		if got.CachedDenials == 0 {
			a.t.Error("no cache has denied a request")
		}
		// A cached denial may name another policy, and skips the other remote buckets and the shadows.
		want.CachedDenials, want.Denied = got.CachedDenials, got.Denied
		wantPolicies.Denied, wantPolicies.ShadowDenied = gotPolicies.Denied, gotPolicies.ShadowDenied
	}
	if got != want || gotPolicies != wantPolicies {
		a.t.Errorf("the nodes counted\n%+v %+v, want\n%+v %+v", got, gotPolicies, want, wantPolicies)
	}
}

// addCounts adds each uint64 in v to the same place in sum.
func addCounts(sum, v reflect.Value) {
	switch kind := v.Kind(); {
	case v.CanUint():
		sum.SetUint(sum.Uint() + v.Uint())
	case kind == reflect.Array:
		for i := range v.Len() {
			addCounts(sum.Index(i), v.Index(i))
		}
	case kind == reflect.Struct:
		for i := range v.NumField() {
			addCounts(sum.Field(i), v.Field(i))
		}
	}
}

// fail stops the test, and shows the policies and the latest requests.
func (a *agreement) fail(format string, args ...any) {
	a.t.Helper()
	lines := slices.Concat(a.work.policies, a.history[max(len(a.history)-60, 0):])
	a.t.Fatalf("\n%s\n%s", strings.Join(lines, "\n"), fmt.Sprintf(format, args...))
}

// plainCaller is a decide.Caller for a cluster whose slots never move.
type plainCaller struct{}

func (plainCaller) ID() int64                    { return 1 }
func (plainCaller) Decided(uint16, uint64, bool) {}
func (plainCaller) Undecided(int)                {}
func (plainCaller) Owes() bool                   { return false }
func (plainCaller) InExec() bool                 { return false }
func (plainCaller) EndIsolation()                {}
