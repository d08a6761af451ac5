package decide_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/decide/owner"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/tests/memcluster"
)

const (
	millisecond = int64(time.Millisecond)
	second      = int64(time.Second)
)

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// workload draws the requests of TestClusterAgreesWithOneOwner. It has few buckets with small limits, so
// that requests meet and many are denied.
type workload struct {
	random   *rand.Rand
	policies []string // the commands that set policies, records and grants

	keys                  []request // one for each algorithm
	clients, tiers, teams []string
	last                  request // the buckets of the latest decision
	repeats               int     // the number of further decisions with those buckets
	lastID                string
}

func newWorkload(random *rand.Rand, cached bool) *workload {
	w := &workload{random: random}
	names := func(prefix string, n int) (all []string) {
		for i := range n {
			all = append(all, fmt.Sprint(prefix, i, "-", random.IntN(1000))) // varies the owners
		}
		return all
	}
	w.clients, w.tiers, w.teams = names("client", 4), names("tier", 2), names("team", 2)
	w.clients[0] = visitorKey
	for i, key := range names("key", int(limit.MaxAlgorithm)+1) {
		w.keys = append(w.keys, request{verb: "RL.ALLOW", key: key, spec: w.spec(limit.Algorithm(i))})
	}
	set := func(name string, algorithm limit.Algorithm, options string) {
		spec := w.spec(algorithm)
		w.policies = append(w.policies, fmt.Sprintf("RL.POLICY.SET %s LIMIT %d WINDOW %dms ALGO %s %s",
			name, spec.Limit, spec.Window/millisecond, algorithm, options))
	}
	// Concurrency refuses requests without an ID, so it has an endpoint of its own.
	rate := func() limit.Algorithm {
		return pick(random, limit.TokenBucket, limit.LeakyBucket, limit.FixedWindow, limit.SlidingWindow, limit.SlidingLog)
	}
	set("client", rate(), "")
	set("tier", rate(), "SCOPE tier PER tier")
	set("team", rate(), "SCOPE team PER team COST tokens")
	set("streams", limit.Concurrency, "SCOPE endpoint ENDPOINT /stream")
	// The penalty outlasts every wait. Otherwise the owner could start another one while a cache denies.
	set("login", rate(), "SCOPE endpoint ENDPOINT /login PENALTY 2s")
	// A denial from the cache reaches no shadow policy, and so could not start its penalty.
	if cached {
		set("trial", rate(), "SCOPE trial MODE shadow")
	} else {
		set("trial", rate(), "SCOPE trial MODE shadow PENALTY 1s")
	}
	w.policies = append(w.policies,
		"RL.POLICY.SET ban LIMIT 0 CLIENT banned",
		"RL.POLICY.SET none LIMIT 0 CLIENT banned SCOPE trial MODE shadow")
	// Two clients have records, which select plans with a shared bucket. One has a grant for the first window.
	const plan = " SCOPE plan BUCKET plan WINDOW 5s ALGO fixed-window"
	w.policies = append(w.policies,
		"RL.POLICY.SET small ATTR plan small LIMIT 20"+plan,
		"RL.POLICY.SET large ATTR plan large LIMIT 60"+plan,
		"RL.CLIENT.SET "+w.clients[1]+" ATTR plan small APIKEY key-of-"+w.clients[1],
		"RL.CLIENT.SET "+w.clients[2]+" ATTR plan large APIKEY key-of-"+w.clients[2],
		"RL.GRANT "+w.clients[1]+" 15 POLICY small")
	return w
}

func (w *workload) spec(algorithm limit.Algorithm) limit.Spec {
	units := pick[int64](w.random, 3, 4, 7, 10)
	window := pick[int64](w.random, 100, 400, 1000) * millisecond
	return limit.Spec{Algorithm: algorithm, Limit: units, Burst: units, Window: window}
}

// visitorKey is the client of the requests with an address. They send that address as their client.
const visitorKey = "2001:db8::/64"

// request is a decision, a refund or a reset.
type request struct {
	verb string // the RESP command
	key  string // or client

	spec                         limit.Spec // for RL.ALLOW
	tier, team, tokens, endpoint string
	uri, address                 string
	hasRecord, byKey             bool   // with byKey, only an API key names the client
	policy                       string // for RL.REFUND and RL.RESET

	cost                    int64
	atMost, peek, end, once bool
	id                      string
}

// decision returns an Allow or a Check. Some are invalid for their algorithm or their number of scopes.
func (w *workload) decision() request {
	if w.repeats--; w.repeats < 0 {
		w.last = pick(w.random, w.check(), w.check(), pick(w.random, w.keys...))
		w.repeats = pick(w.random, 0, 0, 0, 0, 0, 0, 1, 1, 3, 30)
	}
	r := w.last
	r.cost = pick[int64](w.random, 0, 1, 1, 1, 1, 2, 2, 3, 5, 11)
	if r.spec.Algorithm == limit.Concurrency || r.endpoint == "/stream" || w.random.IntN(4) == 0 {
		r.id = pick(w.random, "a", "b", "c", "d", "e", "f", "")
	}
	// Half of the requests with an ID lower the cost of the previous one, which returns units.
	if r.id != "" && w.lastID != "" && w.random.IntN(2) == 0 {
		r.id, r.cost = w.lastID, 0
	}
	if r.id != "" {
		w.lastID = r.id
	}
	r.end = r.id != "" && w.random.IntN(3) == 0
	r.peek = !r.end && w.random.IntN(8) == 0
	r.once = r.id != "" && !r.end && w.random.IntN(4) == 0
	r.atMost = !r.end && !r.once && r.cost > 0 && w.random.IntN(8) == 0
	return r
}

func (w *workload) check() request {
	r := request{verb: "RL.CHECK", key: pick(w.random, w.clients...)}
	r.endpoint = pick(w.random, "", "", "", "/login", "/stream")
	if r.endpoint == "/login" && w.random.IntN(2) == 0 {
		r.endpoint, r.uri = "", pick(w.random, "/login?next=x", "/a/../LOGIN/")
	}
	if w.random.IntN(5) == 0 {
		r.key, r.address = visitorKey, pick(w.random, "2001:db8::1", "[2001:DB8::2]:80")
	}
	if w.random.IntN(30) == 0 {
		r.key, r.address = "banned", ""
	}
	if w.random.IntN(3) == 0 {
		r.tier = pick(w.random, w.tiers...)
	}
	if w.random.IntN(4) == 0 {
		r.team, r.tokens = pick(w.random, w.teams...), pick(w.random, "0", "1", "2", "4")
	}
	r.hasRecord = slices.Contains(w.clients[1:3], r.key)
	r.byKey = r.hasRecord && w.random.IntN(2) == 0
	return r
}

// allChecks returns checks that together use every bucket of a policy.
func (w *workload) allChecks() (all []request) {
	for i, client := range w.clients {
		for _, endpoint := range []string{"/login", "/stream"} {
			all = append(all, request{key: client, endpoint: endpoint, tier: w.tiers[i%2], team: w.teams[i%2], tokens: "1"})
		}
	}
	return all
}

// refund returns a refund for a key, or for a policy's bucket.
func (w *workload) refund() request {
	r := request{verb: "RL.REFUND", key: pick(w.random, w.keys...).key, cost: pick[int64](w.random, 1, 2, 20)}
	if w.random.IntN(2) == 0 {
		r.key, r.policy = pick(w.random, w.clients...), pick(w.random, "client", "tier", "login")
	}
	if r.policy == "tier" {
		r.tier = pick(w.random, w.tiers...)
	}
	if w.repeats > 0 && (w.last.verb == "RL.ALLOW") == (r.policy == "") {
		r.key = w.last.key
	}
	if r.key == visitorKey && r.policy != "" {
		r.address = "2001:db8::3"
	}
	return r
}

// command returns a decision, a refund, a reading of usage or, if resets is set, a reset.
func (w *workload) command(resets bool) request {
	switch n := w.random.IntN(12); {
	case n < 2:
		return w.refund()
	case n == 2 && resets:
		r := w.refund()
		r.verb = "RL.RESET"
		return r
	case n == 3:
		r := w.check()
		r.verb = "RL.USAGE"
		return r
	}
	return w.decision()
}

// homes returns the keys that select the slots of r's buckets.
func (r request) homes() []string {
	return slices.DeleteFunc([]string{r.key, r.tier, r.team}, func(home string) bool { return home == "" })
}

// client returns the client as it is sent.
func (r request) client() string {
	if r.byKey {
		return "anonymous"
	}
	return cmp.Or(r.address, r.key)
}

// String returns r as an inline RESP command.
func (r request) String() string {
	line := r.verb + " " + r.client()
	add := func(given bool, format string, args ...any) {
		if given {
			line += " " + fmt.Sprintf(format, args...)
		}
	}
	add(r.verb == "RL.ALLOW", "%d %dms ALGO %s", r.spec.Limit, r.spec.Window/millisecond, r.spec.Algorithm)
	add(r.verb == "RL.REFUND", "%d", r.cost)
	add(r.policy != "", "POLICY %s", r.policy)
	add(r.tier != "", "TIER %s", r.tier)
	add(r.endpoint != "", "ENDPOINT %s", r.endpoint)
	add(r.uri != "", "URI %s", r.uri)
	add(r.address != "", "ADDRESS %s", r.address)
	add(r.byKey, "APIKEY key-of-%s", r.key)
	add(r.team != "", "ATTR team %s ATTR tokens %s", r.team, r.tokens)
	add(r.verb == "RL.ALLOW" || r.verb == "RL.CHECK", "COST %d", r.cost)
	add(r.atMost, "ATMOST")
	add(r.peek, "PEEK")
	add(r.id != "", "ID %s", r.id)
	add(r.end, "END")
	add(r.once, "ONCE")
	return line
}

func (r request) about() *policy.Request {
	read := &decide.Request{URI: []byte(r.uri), Address: []byte(r.address)}
	about := &read.About
	*about = policy.Request{Client: []byte(r.client()), Tier: []byte(r.tier), Endpoint: []byte(r.endpoint)}
	if r.byKey {
		about.APIKey = []byte("key-of-" + r.key)
	}
	if r.team != "" {
		about.Attrs = []policy.RequestAttr{
			{Name: []byte("team"), Value: []byte(r.team)},
			{Name: []byte("tokens"), Value: []byte(r.tokens)},
		}
	}
	if err := read.ApplyVisitor(); err != nil {
		panic(err)
	}
	return about
}

func (r request) units() limit.Request {
	id, _ := decide.ParseID([]byte(r.id)) // 0 for no ID
	return limit.Request{Cost: r.cost, AtMost: r.atMost, Peek: r.peek, End: r.end, Once: r.once, ID: id}
}

// start runs a decision on a Pipeline.
func (r request) start(p *decide.Pipeline, now int64) (*decide.Result, decide.Pending, error) {
	if r.verb == "RL.ALLOW" {
		return p.Allow([]byte(r.key), r.spec, r.units(), now)
	}
	return p.Check(r.about(), r.units(), now)
}

// decide runs a decision with a blocking method.
func (r request) decide(ctx context.Context, e *decide.Engine) outcome {
	if r.verb == "RL.ALLOW" {
		spec := r.spec
		spec.Burst = 0 // concurrency refuses a burst
		result, err := e.Allow(ctx, []byte(r.key), spec, r.units())
		return newOutcome(&result, err)
	}
	result, err := e.Check(ctx, r.about(), r.units())
	return newOutcome(&result, err)
}

// outcome is the result or the error of a decision, in a comparable form.
type outcome struct {
	limit.Decision
	policy string
	source decide.Source
	err    string
}

func newOutcome(result *decide.Result, err error) outcome {
	if err != nil || result == nil {
		return outcome{err: describe(err)}
	}
	o := outcome{Decision: result.Decision, source: result.Source}
	if result.Rule != nil {
		o.policy = result.Rule.Name
	}
	return o
}

// describe returns the text and the kind of err.
func describe(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf("%v (invalid: %t)", err, errors.Is(err, decide.ErrInvalid))
}

// call is a blocking method with its arguments. run returns all results as text.
type call struct {
	name string
	run  func(*memcluster.Node) string
}

// call returns an Envoy call, a refund, an explanation or, if resets is set, a reset.
func (w *workload) call(ctx context.Context, resets bool) call {
	switch n := w.random.IntN(10); {
	case n < 2:
		return hitsCall(ctx, "ChargeEach", (*decide.Engine).ChargeEach, w.hits(limit.FixedWindow))
	case n < 5:
		hits := w.hits(limit.FixedWindow, limit.TokenBucket, limit.SlidingWindow, limit.SlidingLog)
		return hitsCall(ctx, "ChargeAll", (*decide.Engine).ChargeAll, hits)
	case n < 8:
		return refundCall(ctx, w.refund())
	case n == 8 && resets:
		r := w.check()
		return call{"ResetClient of " + r.String(), func(e *memcluster.Node) string {
			count, err := e.ResetClient(ctx, r.about())
			return fmt.Sprint(count, describe(err))
		}}
	}
	return explainCall(ctx, w.check())
}

// hits returns the descriptors of an Envoy call. They may repeat a bucket, also with another limit, and
// may be more than one forwarded check can hold.
func (w *workload) hits(algorithms ...limit.Algorithm) []decide.Hit {
	hits := make([]decide.Hit, pick(w.random, 1, 1, 2, 2, 3, 5, 20))
	for i := range hits {
		algorithm, units := pick(w.random, algorithms...), pick[int64](w.random, 6, 6, 6, 6, 6, 6, 6, 6, 9, 9, 0)
		hits[i] = decide.Hit{
			Key:      fmt.Appendf(nil, "\x00%s-%d", algorithm, w.random.IntN(max(len(hits), 3))),
			Spec:     limit.Spec{Algorithm: algorithm, Limit: units, Burst: units, Window: 2 * second},
			Units:    pick[int64](w.random, 0, 1, 1, 2, 4),
			Subtract: w.random.IntN(8) == 0,
			Shadow:   w.random.IntN(8) == 0,
		}
	}
	return hits
}

type chargeMethod = func(*decide.Engine, context.Context, []decide.Hit, policy.OnError) error

func hitsCall(ctx context.Context, name string, charge chargeMethod, hits []decide.Hit) call {
	return call{name, func(e *memcluster.Node) string {
		own := slices.Clone(hits)
		text := describe(charge(e.Engine, ctx, own, policy.OnErrorDefault))
		for _, h := range own {
			key := h.Key
			h.Key = nil
			text += fmt.Sprintf("\n\t%q %+v", key, h)
		}
		return text
	}}
}

func refundCall(ctx context.Context, r request) call {
	return call{r.String(), func(e *memcluster.Node) string {
		if r.policy == "" {
			refunded, err := e.Refund(ctx, []byte(r.key), limit.Spec{}, r.cost)
			return describeRefund(refunded, err)
		}
		refunded, err := e.RefundPolicy(ctx, r.policy, r.about(), r.cost)
		return describeRefund(refunded, err)
	}}
}

func describeRefund(refund *owner.Refund, err error) string {
	if err != nil {
		return describe(err)
	}
	return fmt.Sprint(refund.Returned, refund.Remaining, refund.Found)
}

func explainCall(ctx context.Context, r request) call {
	return call{"Explain of " + r.String(), func(e *memcluster.Node) string {
		all, err := e.Explain(ctx, r.about())
		text := describe(err)
		for _, x := range all {
			name := x.Rule.Name
			x.Rule = nil
			text += fmt.Sprintf("\n\t%s %+v", name, x)
		}
		return text
	}}
}
