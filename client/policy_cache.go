package client

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/background"
)

// policyCache holds the policies that decided recent requests, so that a fallback can apply them
// during an outage. A decision names only the policy and its version, so the client fetches each
// version once. A policy is known for requests with the same tier, endpoint and attributes.
type policyCache struct {
	policies *lossyCache[*cachedPolicy] // keyed by policy name
	matches  *lossyCache[policyMatch]   // keyed by request, as far as the policy's reach depends on it
	personal *lossyCache[policyMatch]   // keyed by the whole request, if a record may have chosen the policy
	selected *lossyCache[policyMatch]   // keyed by the request without its API key, if its query chose the policy
	exempt   *lossyCache[policyVersion] // keyed by exactly the request, so that it gets no policy of other clients
	blocks   *lossyCache[denial]        // the requests that a block has denied, so that an outage does not lift it
	fetching atomic.Bool                // a decision has started a fetch in the background
	gate     chan struct{}              // lets one fetch run at a time, because a policy can have megabytes of lists
}

// policyMatch records which policy decided a request, and when (Client.now).
type policyMatch struct {
	policy *cachedPolicy
	at     time.Duration
}

// closedPrecedence is how long a cached match with the Closed fallback resists replacement by
// another policy. A match's timestamp is refreshed only after half of this time, so the protection
// lasts 30 to 60 minutes after the policy last decided.
//
// If several policies match a request, the server names the one closest to its limit. Without this
// precedence, a lenient policy could replace a login policy in the cache and permit password
// guessing during an outage. A stricter limit, and a policy that a record may hide, resist for as long.
const closedPrecedence = time.Hour

func newPolicyCache() policyCache {
	const size, personalSize = 1 << 12, 1 << 14
	return policyCache{
		policies: newLossyCache[*cachedPolicy](size), matches: newLossyCache[policyMatch](size),
		personal: newLossyCache[policyMatch](personalSize),
		selected: newLossyCache[policyMatch](size),
		blocks:   newLossyCache[denial](size),
		exempt:   newLossyCache[policyVersion](size),
		gate:     make(chan struct{}, 1),
	}
}

// lookup returns the exemption or the policy that last decided q, or else a policy that decided the
// same request from another client and reaches q. It returns an empty policy if there is none, or if
// it has expired.
func (r *policyCache) lookup(q *decisionKey, now time.Duration) *cachedPolicy {
	if id := r.exempt.get(q); id != nil {
		if exemption := r.version(*id); exemption != nil && exemption.exempt && !exemption.expired(now) {
			return exemption
		}
	}
	keyless := q.withoutAPIKey()
	found := r.findPersonal(q, now)
	for reach := q.narrowestReach(); reach >= everybody; reach-- {
		within := keyless.within(reach)
		if wider := findMatch(r.matches, &within, now); found == nil || wider != nil && wider.resists(found) {
			found = wider
		}
	}
	return cmp.Or(found, &cachedPolicy{})
}

// findPersonal returns the policy that a record may have chosen for q, or nil. A key that has no entry
// may be invented, and then gets that of its client.
func (r *policyCache) findPersonal(q *decisionKey, now time.Duration) *cachedPolicy {
	if !r.personal.used.Load() {
		return nil
	}
	if policy := findMatch(r.personal, q, now); policy != nil || !q.hasAPIKey() {
		return policy
	}
	return findMatch(r.personal, q.withoutAPIKey(), now)
}

// findMatch returns the policy for q or for another spelling of its URI, or nil.
func findMatch(matches *lossyCache[policyMatch], q *decisionKey, now time.Duration) *cachedPolicy {
	for key := range q.foundUnder {
		if cached := matches.get(&key); cached != nil && !cached.policy.expired(now) {
			return cached.policy
		}
	}
	return nil
}

// policyVersion identifies one version of a policy.
type policyVersion struct {
	name    string
	version int64
}

// version returns that version of a policy if it is cached, or nil.
func (r *policyCache) version(id policyVersion) *cachedPolicy {
	if cached := r.policies.get(&decisionKey{subject: id.name}); cached != nil && (*cached).version == id.version {
		return *cached
	}
	return nil
}

// recordExemption notes whether an exemption made the server's decision for q.
func (r *policyCache) recordExemption(q *decisionKey, d *Decision) {
	id := policyVersion{d.Policy, d.Version}
	if exempt := d.Allowed && d.Policy != "" && d.Units == 0; !exempt {
		r.exempt.remove(q)
	} else if last := r.exempt.get(q); last == nil || *last != id {
		r.exempt.put(q, id)
	}
}

// policyFetchBackoff is the pause after a failed policy fetch. Without it, a user who may not read
// policies would send a failing fetch with every decision.
const policyFetchBackoff = time.Second

// cachePolicy records which policy decided q. It fetches an unknown policy version in the
// background, with at most one fetch in flight.
func (c *Client) cachePolicy(q *decisionKey, id policyVersion) {
	if cached := c.policyCache.version(id); cached != nil {
		c.policyCache.record(q, cached, c.now())
	} else if c.policyCache.fetching.CompareAndSwap(false, true) {
		asked := *q
		c.tasks.Go(func() {
			defer c.policyCache.fetching.Store(false)
			if fetched, err := c.fetchPolicy(c.ctx, id); err == nil {
				c.policyCache.record(&asked, fetched, c.now())
			} else {
				background.Sleep(c.ctx, policyFetchBackoff)
			}
		})
	}
}

// record remembers that policy decided q, so that a fallback can apply the policy during an outage.
// Other requests get the policy only if it did not depend on a record.
func (r *policyCache) record(q *decisionKey, policy *cachedPolicy, now time.Duration) {
	if policy.exempt {
		return // r.exempt holds it, for no other request
	}
	if anyHost, found := q.withoutHost(); found && !policy.readsHost {
		r.record(&anyHost, policy, now)
	}
	if policy.selectedByQuery(q) {
		// It is kept apart, because a visitor must not be able to choose the policy that a fallback applies.
		for key := range q.withoutAPIKey().filedUnder {
			recordUnder(r.selected, &key, policy, now)
		}
		return
	}
	general := policy.matchesAsSent(q) && r.recordGeneral(q, policy, now)
	if general && r.findPersonal(q, now) == nil {
		return
	}
	for key := range q.filedUnder {
		recordUnder(r.personal, &key, policy, now)
	}
}

// recordGeneral stores a policy that matches q as sent for all requests within its reach. It returns
// false if it leaves a recent policy in place that the record of q's client may have hidden.
func (r *policyCache) recordGeneral(q *decisionKey, policy *cachedPolicy, now time.Duration) bool {
	within := q.withoutAPIKey().within(policy.reach)
	for key := range within.filedUnder {
		last := r.matches.get(&key)
		if last != nil && !last.policy.expired(now) && now-last.at < closedPrecedence && policy.mayHide(last.policy, q) {
			return false
		}
		recordUnder(r.matches, &key, policy, now)
	}
	return true
}

// recordUnder stores policy under key. A policy that was stored there recently (closedPrecedence) stays if only
// it has the Closed fallback, or if it applies beside the new one and is stricter.
func recordUnder(matches *lossyCache[policyMatch], key *decisionKey, policy *cachedPolicy, now time.Duration) {
	if last := matches.get(key); last != nil && !last.policy.expired(now) {
		age := now - last.at
		cached := last.policy == policy && age < closedPrecedence/2
		closed := last.policy.fallback == Closed && policy.fallback != Closed
		stricter := last.policy.appliesBeside(policy) && last.policy.outageUnits() < policy.outageUnits()
		recentOther := last.policy.name != policy.name && age < closedPrecedence
		if cached || recentOther && (closed || stricter) {
			return
		}
	}
	matches.put(key, policyMatch{policy, now})
}

// fetchPolicy returns a version of a policy from the cache. If it is not there, fetchPolicy reads and
// caches the server's current version, without its long lists.
func (c *Client) fetchPolicy(ctx context.Context, id policyVersion) (*cachedPolicy, error) {
	if cached := c.policyCache.version(id); cached != nil {
		return cached, nil
	}
	select {
	case c.policyCache.gate <- struct{}{}:
		defer func() { <-c.policyCache.gate }()
	case <-ctx.Done():
		return nil, unavailable(ctx.Err())
	}
	if cached := c.policyCache.version(id); cached != nil { // the previous holder of the gate has fetched it
		return cached, nil
	}
	name, brief := id.name, []string(nil)
	if strings.HasPrefix(name, "allowlist:") { // each refresh of such a list is a new version
		brief = []string{"BRIEF"}
	}
	policy, found, err := readReply(c.command(ctx, "RL.POLICY.GET", name, brief...), "policy", (*replyReader).policy)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, fmt.Errorf("policy %q does not exist", name)
	}
	if c.options.Fallback == Open { // so that it does not count as stricter than a policy with Local
		policy.OnError = cmp.Or(policy.OnError, Open)
	}
	cached := newCachedPolicy(&policy)
	if !policy.Expires.IsZero() {
		cached.expires = max(1, c.now()+policy.Expires.Sub(background.Now()))
	}
	c.policyCache.policies.put(&decisionKey{subject: name}, cached)
	return cached, nil
}

// newCachedPolicy leaves the time of expiry to its caller.
func newCachedPolicy(policy *Policy) *cachedPolicy {
	cached := &cachedPolicy{
		name: policy.Name, version: policy.Version, limit: policy.Limit,
		exempt: policy.Exempt, reach: reachOf(policy), fallback: policy.OnError, cost: policy.Cost,
		conditions: conditionsOf(policy), readsHost: readsHost(policy), bucket: policy.Bucket,
		priority: policy.Priority, endpoint: policy.Endpoint != "" || policy.Endpoints != nil,
		per: policy.Per, fair: policy.Fair, prefix4: int(policy.Prefix4), prefix6: int(policy.Prefix6),
	}
	if policy.Exempt {
		cached.fallback = Open // like the server, which needs no bucket to allow the request
	}
	if policy.Overage == UnlimitedOverage {
		cached.limit.Units, cached.limit.Burst = maxUnits, 0
	} else if policy.Overage > 0 {
		cached.limit.Units, cached.limit.Burst = policy.Limit.Units+policy.Overage, 0
	}
	if policy.Months > 0 {
		cached.limit.Window = time.Duration(policy.Months) * nominalMonth
	}
	if policy.Scope != "default" {
		cached.scope = policy.Scope
	}
	cached.kind = cached.kindOfLimit()
	return cached
}

// Several policies can apply to a request, but a reply names one, and a fallback applies one. The following functions tell which
// of two to keep. It repeats a part of policy/kind.go, which the client must not link.

func (r *cachedPolicy) kindOfLimit() string {
	per := slices.Sorted(strings.SplitSeq(cmp.Or(r.per, "client"), ","))
	concurrency := r.limit.Algorithm == Concurrency
	quota := !concurrency && r.limit.Window >= 24*time.Hour
	return fmt.Sprint(per, r.cost, concurrency, quota, quota && r.endpoint)
}

// appliesBeside reports whether other cannot replace r in a request that matches both.
func (r *cachedPolicy) appliesBeside(other *cachedPolicy) bool {
	if r.scope != "" || other.scope != "" || r.priority != other.priority {
		return r.scope != other.scope
	}
	onlyOwnEndpoint := r.endpoint && !other.endpoint
	return r.kind != other.kind || onlyOwnEndpoint
}

// outageUnits returns the units that the policy's fallback passes in an outage of one minute.
func (r *cachedPolicy) outageUnits() float64 {
	switch {
	case r.fallback == Closed:
		return 0
	case r.fallback == Open || r.limit.Units == 0:
		return math.Inf(1)
	}
	return float64(r.limit.capacity()) + float64(r.limit.Units)/r.limit.Window.Minutes()
}

// resists reports whether a fallback applies r to a client that has a policy of its own, so that a plan does not hide
// a limit on logins. Any other stricter limit gives way, because a policy that no reply has named may replace it.
func (r *cachedPolicy) resists(own *cachedPolicy) bool {
	guards := r.fallback == Closed || r.endpoint
	return guards && r.appliesBeside(own) && r.outageUnits() < own.outageUnits()
}
