package decide

import (
	"context"
	"slices"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/report/activity"
	"github.com/rlserver/rlserver/internal/report/bucketname"
	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// maxUnmatched is the most policies that Explain lists although the request does not match them.
const maxUnmatched = 100

// Explained is what one policy would do with a request now.
type Explained struct {
	Rule      *policy.Rule
	Bucket    bucketname.Name // set by Engine.Explain, except for a block or an exemption
	Price     *policy.Rule    // the price that Rule would charge, or nil
	Decision  limit.Decision
	Penalized bool  // the bucket's penalty is running
	PenaltyMS int64 // the time until the penalty ends
	// LossMS is set if the policy denies because a possible data loss has emptied its strict bucket.
	// It is the time until the buckets that the loss emptied are full.
	LossMS  int64
	Unknown bool // the bucket's owner did not answer, so only Rule, Price and Unmatched are valid
	// Unmatched is set if the policy applies only to the client's other requests, such as those with
	// a tier or an endpoint that was not given.
	Unmatched bool
	Previous  *activity.Window // set by Engine.Explain, if the owner tells of one
	Billed    Billed           // zero unless the policy has OVERAGE
}

// Billed holds the units of a quota with an overage, which a Decision does not tell apart.
type Billed struct{ Included, Used, Over int64 }

// Explain returns what the policies that apply to about would do with a request of one unit, for
// each scope the deciding policy and then the shadow policy, and last the exemptions. It charges
// nothing, and the Remaining and ResetMS of each decision describe the bucket as it is.
//
// At most 100 Unmatched policies follow: the client's other blocks, and the other policies in which
// it has used units or a penalty.
func (e *Engine) Explain(ctx context.Context, about *policy.Request) ([]Explained, error) {
	c := e.beginCall()
	defer c.end()
	view, err := c.beginClientCall(about)
	if err != nil {
		return nil, err
	}
	x := c.p.NewExplanation(limit.Request{Cost: 1})
	x.readState = true
	x.readPrevious = true
	for _, pick := range view.Resolve(&c.about, nil) {
		for _, rule := range []*policy.Rule{pick.Rule, pick.Shadow, pick.Exempt} {
			if rule == nil {
				continue
			}
			if err := x.AddPick(view, &pick, rule, &c.about); err != nil {
				return nil, err
			}
		}
	}
	matched := len(x.peeks)
	for _, other := range view.ClientRules(&c.about) {
		if other.Matches {
			continue
		}
		for _, rule := range otherRules(view, other) {
			_ = x.AddPick(view, &policy.Pick{}, rule, other.Request) // a request with this error cannot have used the bucket
		}
	}
	if err := c.runBatch(ctx, limit.Request{Peek: true}, x.Start); err != nil {
		return nil, err
	}
	all := x.Results()
	for i := matched; i < len(all); i++ {
		all[i].Unmatched = true
	}
	all = slices.DeleteFunc(all, func(r Explained) bool { return r.Unmatched && !r.Unknown && r.Decision.ResetMS == 0 })
	return all[:min(len(all), matched+maxUnmatched)], nil
}

// otherRules returns the policies that can decide a client's other requests with the bucket of other. If
// that is shared, other.Rule is any of its policies.
func otherRules(view *policy.View, other policy.ClientRule) []*policy.Rule {
	rules, about := []*policy.Rule{other.Rule}, other.Request
	if !other.Rule.Blocks() {
		if shared := view.Plans(other.Rule.BucketName(), about.Now); shared.Count > 1 {
			if rules = shared.Selected(about, other.Rule.Bucket(nil, about)); rules == nil {
				rules = shared.General
			}
		}
	}
	record, _ := view.Records().Get(string(about.Client))
	return slices.DeleteFunc(rules, func(rule *policy.Rule) bool {
		tiers := rule.TierValues()
		return rule.Mode == policy.Off || record.Tier != "" && tiers != nil && !slices.Contains(tiers, record.Tier)
	})
}

// Explanation calculates what policies would do with a request, each on its own and without charging
// it. It asks the buckets' owners, and uses neither the denial cache nor the fallback. Call AddPick for
// each policy, then Start, then Results.
type Explanation struct {
	p         *Pipeline
	req       limit.Request
	readState bool // report Remaining and ResetMS as they are, not as they would be after the request
	readUsage bool // make the peeks of a UsageQuery instead
	peeks     []policyPeek
	now       int64

	readPrevious bool // also read the previous windows

	background *yield.Slice // set for a list of buckets, for which no decision waits
	// These save allocations.
	scratch [3]bucketRequest
	asked   [1]policy.Ask
}

// policyPeek is one policy of an Explanation.
type policyPeek struct {
	rule    *policy.Rule
	price   *policy.Rule
	bucket  policy.Ask
	local   bool
	scanned bool  // the bucket was found by a scan, not by a request
	granted int64 // the units of a grant in the bucket's limit
	// The first decision is for the request. The second, if needed, is for a cost of 0, which only a
	// penalty denies. The third, for a strict bucket, is that of lossProbe, and with an overage that of widest.
	decisions [3]limit.Decision
	forwarded []*ownerRequest // one for each decision, if another node owns the bucket
	bill      billPeek
}

// NewExplanation returns an Explanation for req, without any policies.
func (p *Pipeline) NewExplanation(req limit.Request) *Explanation {
	req.Peek = true
	return &Explanation{p: p, req: req}
}

// AddPick adds one of the policies of pick, which may match loosely. It returns ErrInvalid if the policy cannot
// decide the request about.
func (x *Explanation) AddPick(view *policy.View, pick *policy.Pick, rule *policy.Rule, about *policy.Request) (err error) {
	peek := policyPeek{rule: rule}
	if rule.HasBuckets() {
		if peek.bucket, err = x.p.e.Bucket(rule, new(looseRequest).of(pick, rule, about)); err != nil {
			return err
		}
		peek.granted = peek.bucket.Spec.Limit - rule.Spec.Limit
		if peek.price, err = applyRule(&peek.bucket, view, rule, about, x.req); err != nil {
			return err
		}
	}
	x.peeks = append(x.peeks, peek)
	return nil
}

// Start decides with this node's buckets, and queues requests for the others. If it has queued any,
// the caller must complete Pipeline.Send before it calls Results. After an error, nothing is queued.
func (x *Explanation) Start(now int64) (queued bool, err error) {
	x.now = now
	for i := range x.peeks {
		x.background.Check()
		if err := x.peekLocally(&x.peeks[i], now); err != nil {
			return false, err
		}
	}
	for i := range x.peeks {
		x.background.Check()
		peek := &x.peeks[i]
		peek.bill = x.startBill(peek)
		if !peek.local {
			for _, bucket := range x.requests(peek) {
				r := x.p.newRequest(opDecide, &bucket.ref, checkOptions{req: bucket.req})
				r.encode()
				x.p.queue.add(r)
				peek.forwarded, queued = append(peek.forwarded, r), true
			}
		}
	}
	return queued, nil
}

type bucketRequest struct {
	ref policy.Ask
	req limit.Request
}

// requests returns the requests that give peek.decisions. They are valid until its next call.
func (x *Explanation) requests(peek *policyPeek) []bucketRequest {
	if x.readUsage {
		return appendUsageRequests(x.scratch[:0], &peek.bucket)
	}
	all := append(x.scratch[:0], bucketRequest{peek.bucket, x.req})
	if x.readState || peek.rule.Penalty != 0 || peek.bucket.Strict {
		state := peek.bucket
		state.HasCost = false
		all = append(all, bucketRequest{state, limit.Request{Peek: true}})
	}
	if peek.bucket.Strict {
		all = append(all, bucketRequest{lossProbe(&peek.bucket), limit.Request{Peek: true}})
	}
	if x.readState && peek.rule.Overage != 0 { // it is never strict
		all = append(all, bucketRequest{widest(&peek.bucket), limit.Request{Peek: true}})
	}
	return all
}

// lossProbe returns a strict bucket in the slot of bucket that no request charges, because no policy's
// key has a byte after its last value. Only a data loss can have emptied it, so a peek tells how long
// the slot still refills. Owners of every release answer that peek.
func lossProbe(bucket *policy.Ask) policy.Ask {
	return policy.Ask{Slot: bucket.Slot, Key: append(slices.Clip(bucket.Key), 0), Spec: bucket.Spec, Strict: true}
}

// peekLocally sets peek.decisions, unless another node owns the bucket.
func (x *Explanation) peekLocally(peek *policyPeek, now int64) (err error) {
	if peek.rule.Blocks() || peek.rule.Exempt {
		d := limit.Decision{Allowed: unlimited(x.req)}
		if peek.rule.Blocks() {
			d = peek.rule.BlockDecision(now)
		}
		peek.local, peek.decisions = true, [3]limit.Decision{d, d}
		return nil
	}
	if _, peek.local, err = x.p.Locate(peek.bucket.Slot); !peek.local {
		return err
	}
	x.p.AvoidDeadlock(peek.bucket.Slot)
	for i, bucket := range x.requests(peek) {
		x.asked[0] = bucket.ref
		if _, err := x.p.policies.DecideAll(x.asked[:], bucket.req, now, peek.decisions[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// readReplies copies the owner's decisions to peek.decisions, or returns why one is missing.
func (peek *policyPeek) readReplies() error {
	for n, asked := range peek.forwarded {
		if asked.err != nil {
			return asked.err
		}
		peek.decisions[n] = asked.decisions[0]
	}
	return nil
}

// Results returns one element for each policy, in the order of AddPick.
func (x *Explanation) Results() []Explained {
	all := make([]Explained, len(x.peeks))
	for i := range x.peeks {
		peek, r := &x.peeks[i], &all[i]
		r.Rule, r.Price = peek.rule, peek.price
		if x.readState && peek.bucket.Key != nil {
			r.Bucket, _ = bucketname.OfKey(peek.rule.NamedKey(peek.bucket.Key))
		}
		if r.Unknown = peek.readReplies() != nil; r.Unknown {
			continue
		}
		bill, _ := peek.bill.result() // an older owner still explains the rest
		r.Previous = lastWindow(bill.Ended)
		state := peek.rule.CapWait(peek.decisions[1], x.now)
		if r.Decision = peek.rule.CapWait(peek.decisions[0], x.now); x.readState {
			r.Decision.Remaining, r.Decision.ResetMS = state.Remaining, state.ResetMS
		}
		if peek.rule.Penalty != 0 && isDenial(state) {
			r.Penalized, r.PenaltyMS = true, state.WaitMS
		}
		if wide := peek.decisions[2]; x.readState && peek.rule.Overage != 0 {
			r.Billed = Billed{Included: peek.bucket.Spec.Limit, Used: wide.Limit - wide.Remaining}
			r.Billed.Over = peek.terms(bill, r.Billed.Included, r.Billed.Used).Over(r.Billed.Used)
		} else if isDenial(r.Decision) && r.Decision.WaitMS >= 0 && !r.Penalized {
			r.LossMS = peek.decisions[2].ResetMS
		}
	}
	return all
}
