package policy

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/limit"
)

// View is an immutable set of policies, with the clients' records. The zero value is the empty set.
// Its methods are safe for concurrent use.
type View struct {
	copying sync.Mutex // copying a B-tree writes to a field of the original that only changes read

	names       ruleTree   // rules by name; nil in the zero View
	limits      index      // the limits and blocks, by the requests that they match
	exemptions  index      // likewise; those without a scope are under ""
	prices      index      // likewise; they have no scope
	orders      orders     // for finding conflicts, and the policies of a client
	byExpiry    expiryTree // the temporary rules in the order of lessByExpiry
	needAddress ruleTree   // by name; see NeedingAddress
	sharers     ruleTree   // the rules with BUCKET, by sharerKey
	tiers       countTree  // how many rules name each tier
	scopeSizes  countTree  // how many limits and blocks each scope has
	readers     ruleTree   // the rules with conditions on the query, by readerKey and name
	readsQuery  bool       // whether there are any
	peakScopes  int
	records     *Records
	uses        usedFields
	folded      int // number of rules that have folded patterns
	listed      int // sum of listedCombinations
	longRanges  int // sum of Rule.longRanges
	seed        maphash.Seed
	newest      uint64

	lastReschedule uint64
	quotaEndpoints countTree    // how many quotas with PER client have each first ENDPOINT, or ""
	detours        *detourTable // nil if there are none

	billed billedQuotas
	undos  *undoList
	plans  sync.Map // the results of plansOfKey

	surveyed atomic.Pointer[survey] // nil until Explain needs it
	warnings sync.Map               // the results of Warnings for the view's own rules
}

// Pick holds a policy that applies to a request, and a shadow policy of the same scope.
type Pick struct {
	Scope  string
	Rule   *Rule // the deciding policy; nil if there is only a shadow policy
	Shadow *Rule // a policy that applies among those in shadow mode, or nil

	// Loose marks policies that win only loosely (Request.LoosePath), and apply beside those of the
	// scope's other picks. Their buckets need the endpoint from Rule.AppendLooseEndpoint.
	Loose bool

	// Exempt is an exemption that matches. In a result of Resolve it has a Pick of its own, whose Scope
	// is empty if the exemption has none.
	Exempt *Rule
}

// unlessPicked returns r, which may be nil, or nil if one of picks has it.
func unlessPicked(r *Rule, picks []Pick) *Rule {
	if r == nil || slices.ContainsFunc(picks, func(pick Pick) bool { return pick.Rule == r || pick.Shadow == r }) {
		return nil
	}
	return r
}

// withoutEmpty removes the picks after first that have no policy left.
func withoutEmpty(picks []Pick, first int) []Pick {
	isEmpty := func(pick Pick) bool { return pick.Rule == nil && pick.Shadow == nil && pick.Exempt == nil }
	return picks[:first+len(slices.DeleteFunc(picks[first:], isEmpty))]
}

// Len returns the number of policies.
func (v *View) Len() int {
	if v.names == nil {
		return 0
	}
	return rulesIn(v.names).Len()
}

// Get returns the policy with the given name, or nil.
func (v *View) Get(name string) *Rule {
	if v.names == nil {
		return nil
	}
	rule, _ := rulesIn(v.names).Get(name)
	return rule
}

// Newest returns the highest policy version that was ever added to this view or its predecessors,
// including deleted policies.
func (v *View) Newest() uint64 { return v.newest }

// Newer lets a bucket's owner apply a policy change that the forwarding node lacks. It returns the
// policy of the bucket key if the policy changed after version known, the newest version on the
// forwarding node. Otherwise it returns nil. It also returns nil if the policy's conditions changed,
// because the policy may no longer match the forwarded request, and for a policy without a spec. Nor does
// one policy decide the spec of a bucket that is shared, or that has a grant or its client's anchor.
func (v *View) Newer(bucket []byte, known uint64) *Rule {
	if v.newest <= known {
		return nil
	}
	r := v.Get(string(BucketNameOf(bucket)))
	if r == nil || !r.HasBuckets() || r.Version <= known || cmp.Or(r.sameSince, r.Version) > known {
		return nil
	}
	if r.Policy.Bucket != "" || v.sharer(r.Name, r.Name) != nil || v.isPersonal(r, bucket) {
		return nil
	}
	return r
}

// Strict reports whether a bucket key belongs to a current policy with ONLOSS empty, whose buckets
// start without units after a possible data loss.
func (v *View) Strict(bucket []byte) bool {
	r := v.RuleOf(bucket)
	return r != nil && r.Strict()
}

// RuleOf returns the current policy to which a bucket key belongs, or nil. For a shared bucket it returns
// one of the policies, whose limit may differ from that of the others.
func (v *View) RuleOf(bucket []byte) *Rule {
	if r := v.sharer(string(BucketNameOf(bucket)), ""); r != nil && bytes.HasPrefix(bucket, []byte(r.keyPrefix)) {
		return r
	}
	return nil
}

// LastReschedule returns the version of the last change in this view or its predecessors that may have given
// buckets another schedule (see limit.Reschedules) and left no trace of its time, or 0. That is a policy's
// new calendar, or the deletion of a record that had an anchor.
func (v *View) LastReschedule() uint64 {
	if v.records == nil {
		return v.lastReschedule
	}
	return max(v.lastReschedule, v.records.anchorDeleted)
}

// From iterates over the policies in name order, starting at name.
func (v *View) From(name string) iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		if v.names != nil {
			rulesIn(v.names).Ascend(name, func(_ string, r *Rule) bool { return yield(r) })
		}
	}
}

// Set returns a copy of v with the rules added. Each rule replaces any policy with the same name.
func (v *View) Set(rules ...*Rule) *View {
	next := v.copy()
	var slice yield.Slice
	for _, r := range rules {
		slice.Check()
		next.set(r)
	}
	return next
}

// set adds or replaces r in place. The view must not be shared yet.
func (v *View) set(r *Rule) {
	old := v.Get(r.Name)
	if r.reschedules(old) {
		v.lastReschedule = max(v.lastReschedule, r.Version)
	}
	if old != nil {
		v.remove(old)
		if r.sameRequests(&old.Policy) {
			same := *r
			same.sameSince = cmp.Or(old.sameSince, old.Version)
			r = &same
		}
	}
	rulesIn(v.names).Set(r.Name, r)
	v.add(r)
	v.newest = max(v.newest, r.Version)
}

// reschedules reports whether r may find buckets with another schedule when it replaces old, which may be
// nil. Buckets outlast their policy, so a new one can find those of an earlier one.
func (r *Rule) reschedules(old *Rule) bool {
	if old == nil || old.keyPrefix != r.keyPrefix {
		return r.Spec.Calendar != nil
	}
	return limit.Reschedules(old.Spec, r.Spec)
}

// Delete returns a copy of v without the named policy, or v itself if the policy does not exist.
func (v *View) Delete(name string) *View {
	if v.Get(name) == nil {
		return v
	}
	next := v.copy()
	next.delete(name)
	return next
}

// delete removes an existing policy in place. The view must not be shared yet.
func (v *View) delete(name string) {
	old, _ := rulesIn(v.names).Delete(name)
	v.remove(old)
}

// copy returns a copy-on-write clone of the view.
func (v *View) copy() *View {
	if v.names == nil {
		return &View{
			names: &btree.Map[string, *Rule]{}, limits: newIndex(), exemptions: newIndex(), seed: maphash.MakeSeed(),
			orders: newOrders(), byExpiry: btree.NewBTreeGOptions(lessByExpiry, btree.Options{NoLocks: true}),
			needAddress: &btree.Map[string, *Rule]{}, sharers: &btree.Map[string, *Rule]{}, tiers: &btree.Map[string, int]{},
			quotaEndpoints: &btree.Map[string, int]{}, prices: newIndex(), scopeSizes: &btree.Map[string, int]{},
			readers: &btree.Map[string, *Rule]{},
		}
	}
	v.copying.Lock()
	defer v.copying.Unlock()
	return &View{
		names:          rulesIn(v.names).Copy(),
		byExpiry:       expiringIn(v.byExpiry).Copy(),
		needAddress:    rulesIn(v.needAddress).Copy(),
		sharers:        rulesIn(v.sharers).Copy(),
		tiers:          countsIn(v.tiers).Copy(),
		scopeSizes:     countsIn(v.scopeSizes).Copy(),
		readers:        rulesIn(v.readers).Copy(),
		quotaEndpoints: countsIn(v.quotaEndpoints).Copy(),

		limits: v.limits.copy(), exemptions: v.exemptions.copy(), prices: v.prices.copy(), orders: v.orders.copy(),
		seed: v.seed, records: v.records, peakScopes: v.peakScopes, readsQuery: v.readsQuery,
		detours: v.detours, longRanges: v.longRanges, billed: v.billed, undos: v.undos,
		uses: v.uses, folded: v.folded, listed: v.listed, newest: v.newest, lastReschedule: v.lastReschedule,
	}
}

// indexOf returns the index to which r belongs.
func (v *View) indexOf(r *Rule) *index {
	switch {
	case r.Exempt:
		return &v.exemptions
	case r.HasPrice:
		return &v.prices
	}
	return &v.limits
}

// add inserts r into all indexes except names.
func (v *View) add(r *Rule) {
	combinations := slices.Collect(r.combinations())
	v.orders.add(combinations)
	v.indexOf(r).update(v.seed, combinations, true)
	if r.Temporary() {
		expiringIn(v.byExpiry).Set(r)
	}
	if r.needsAddress() {
		rulesIn(v.needAddress).Set(r.Name, r)
	}
	if r.Policy.Bucket != "" {
		rulesIn(v.sharers).Set(sharerKey(r.Policy.Bucket, r.Name), r)
	}
	v.summarize(r, 1)
}

// remove deletes r from all indexes except names.
func (v *View) remove(r *Rule) {
	combinations := slices.Collect(r.combinations())
	v.orders.remove(combinations)
	v.indexOf(r).update(v.seed, combinations, false)
	if r.Temporary() {
		expiringIn(v.byExpiry).Delete(r)
	}
	rulesIn(v.needAddress).Delete(r.Name)
	rulesIn(v.sharers).Delete(sharerKey(r.Policy.Bucket, r.Name))
	v.summarize(r, -1)
}

// summarize updates the view's counts after r was added (sign 1) or removed (sign -1).
func (v *View) summarize(r *Rule, sign int) {
	v.listed += sign * r.listedCombinations()
	v.longRanges += sign * r.longRanges()
	v.countTiers(r, sign)
	v.countScope(r, sign)
	v.noteReader(r, sign)
	v.countQuota(r, sign)
	v.billed.note(r, sign)
	if r.hasFolded() {
		v.folded += sign
	}
	v.uses = usedFields{}
	v.uses.add(v.limits.shapes)
	v.uses.add(v.exemptions.shapes)
	v.uses.add(v.prices.shapes)
}

// Resolve finds the policies that apply to a request. It appends to picks those of the default scope, the most
// specific first, and then one for each other scope with a match, by name. With
// req.LoosePath, the Loose picks follow, and then those that the query adds; no two picks have the same bucket. The picks
// of matching exemptions come last, and what they lift is left out. Resolve does not usually allocate if picks has enough capacity.
func (v *View) Resolve(req *Request, picks []Pick) []Pick {
	var p lookup
	p.init(v, req)
	first := len(picks)
	picks = v.limits.resolve(&p, picks)
	if req.LoosePath {
		picks = v.addLoosePicks(&p, picks, first)
	}
	if v.readsQuery && req.hasQuery() {
		picks = v.addQueryPicks(req, picks, first)
	}
	if len(v.exemptions.shapes) > 0 {
		picks = v.exempt(&p, picks, first)
	}
	if len(req.Aliases) > 0 {
		picks = v.addAliasPicks(req, picks, first)
	}
	return picks
}
