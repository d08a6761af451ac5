package policy

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
)

// Policies with the same BucketName share their buckets. This file finds them, and checks that they agree.

// BucketName returns the name in the keys of the policy's buckets: its BUCKET, or else its own name.
func (p *Policy) BucketName() string { return cmp.Or(p.Bucket, p.Name) }

// HasBuckets reports whether the policy is a limit, and not a block, an exemption or a price.
func (p *Policy) HasBuckets() bool { return !p.Block && !p.Exempt && !p.HasPrice }

func compileBucket(r *Rule) error {
	r.namesBucket = r.Policy.Bucket != ""
	return checkText("BUCKET", r.Policy.Bucket, 0, MaxName)
}

// compileKeys normalizes a BUCKET that is the policy's name to "", and derives the prefixes of the rule's keys.
func (r *Rule) compileKeys() {
	if r.Policy.Bucket == r.Name {
		r.Policy.Bucket = ""
	}
	r.keyPrefix = r.keyPrefixOf(r.perNames())
	if r.Fair != nil {
		r.contenderPrefix = []byte(r.keyPrefixOf(r.ContenderNames()))
	}
}

// sharerKey sorts the policies with BUCKET by that name.
func sharerKey(bucket, policy string) string { return bucket + "\x00" + policy }

// Sharing returns the policies that charge the buckets with the given name: first the policy with that
// name, if it has buckets and no other BUCKET, and then those with that BUCKET, sorted by name.
func (v *View) Sharing(bucket string) []*Rule { return slices.Collect(v.sharing(bucket)) }

func (v *View) sharing(bucket string) iter.Seq[*Rule] {
	return func(yield func(*Rule) bool) {
		if r := v.Get(bucket); r != nil && r.HasBuckets() && r.Policy.Bucket == "" && !yield(r) {
			return
		}
		if !v.sharers.isEmpty() {
			rulesIn(v.sharers).Ascend(sharerKey(bucket, ""), func(_ string, r *Rule) bool { return r.Policy.Bucket == bucket && yield(r) })
		}
	}
}

// sharer returns the first result of Sharing that does not have the name except, or nil.
func (v *View) sharer(bucket, except string) *Rule {
	for r := range v.sharing(bucket) {
		if r.Name != except {
			return r
		}
	}
	return nil
}

// chargeOnce finds the picks of req whose policies share a bucket. Of each pair it removes the policy with
// the higher limit, so that another spelling of a path gains nothing.
func chargeOnce(req *Request, exact, loose []Pick) {
	for i := range loose {
		for _, earlier := range [...][]Pick{exact, loose[:i]} {
			for j := range earlier {
				switch {
				case !sameBucket(req, &earlier[j], &loose[i]):
				case loose[i].Rule.allowsLess(earlier[j].Rule):
					earlier[j].Rule = nil
				default:
					loose[i].Rule = nil
				}
			}
		}
	}
}

// sameBucket reports whether the deciding policies of two picks charge the same bucket for req.
func sameBucket(req *Request, a, b *Pick) bool {
	if a.Rule == nil || b.Rule == nil || a.Rule.Block || b.Rule.Block || a.Rule.keyPrefix != b.Rule.keyPrefix {
		return false
	}
	return bytes.Equal(a.bucket(*req), b.bucket(*req))
}

// bucket returns the key of the bucket that p.Rule charges for req.
func (p *Pick) bucket(req Request) []byte {
	if p.Loose && p.Rule.CountsByEndpoint() {
		req.Endpoint = p.Rule.AppendLooseEndpoint(nil, &req)
	}
	return p.Rule.Bucket(nil, &req)
}

// checkSharing returns an *Error if r and other, which may be nil, cannot share their buckets.
func (r *Rule) checkSharing(other *Rule) error {
	if other == nil || other.Name == r.Name || !r.HasBuckets() {
		return nil
	}
	if r.Mode == Shadow || other.Mode == Shadow {
		return invalidf("MODE", "must not be shadow for %s or %s, because they share the bucket %s",
			quote(r.Name), quote(other.Name), quote(r.BucketName()))
	}
	if r.Prefetch || other.Prefetch {
		return invalidf("PREFETCH", "cannot be used by %s or %s, because they share the bucket %s",
			quote(r.Name), quote(other.Name), quote(r.BucketName()))
	}
	differing := func(word string, own, others any) error {
		if own == others {
			return nil
		}
		return invalidf(word, "must be as in policy %s, which shares the bucket %s and has %s; got %s. "+
			"A file can change all permanent policies of a bucket at once",
			quote(other.Name), quote(r.BucketName()), other.option(word), r.option(word))
	}
	if r.Fair != nil && other.Fair != nil { // the promise of tiers needs one rate
		if err := differing("LIMIT", r.Limit, other.Limit); err != nil {
			return err
		}
	}
	return cmp.Or(
		differing("SCOPE", r.Scope, other.Scope),
		differing("PER", r.keyPrefix, other.keyPrefix),
		differing("FAIR", string(r.contenderPrefix), string(other.contenderPrefix)),
		differing("PREFIX4", r.Prefix4, other.Prefix4),
		differing("PREFIX6", r.Prefix6, other.Prefix6),
		differing("COST", r.Cost, other.Cost),
		differing("PENALTY", r.Penalty, other.Penalty),
		differing("ONLOSS", r.OnLoss, other.OnLoss),
		differing("ALGO", r.Algorithm, other.Algorithm),
		differing("WINDOW", r.period(), other.period()),
		differing("ANCHOR", r.Anchor, other.Anchor),
		differing("ZONE", cmp.Or(r.Zone, "UTC"), cmp.Or(other.Zone, "UTC")),
	)
}

// checkShared returns an error if policies of v disagree that share their buckets with a changed one.
func (v *View) checkShared(changes []Change) error {
	checked := map[string]bool{}
	for _, change := range changes {
		r := change.New
		if r == nil || !r.HasBuckets() || checked[r.BucketName()] {
			continue
		}
		checked[r.BucketName()] = true
		for other := range v.sharing(r.BucketName()) {
			if err := r.checkSharing(other); err != nil {
				return fmt.Errorf("policy %s: %w", r.Name, err)
			}
		}
		if err := v.checkFairBursts(r); err != nil {
			return fmt.Errorf("policy %s: %w", r.Name, err)
		}
	}
	return nil
}

// option formats one option of p for a message, such as "WINDOW 1mo" or "no ZONE".
func (p *Policy) option(name string) string {
	words := Words()
	word := words[slices.IndexFunc(words, func(w Word) bool { return w.Name == name })]
	return cmp.Or(strings.Join(wordTexts(word, p), " "), "no "+name)
}

// HasSharedBucket reports whether another policy charges the buckets of r too.
func (v *View) HasSharedBucket(r *Rule) bool { return v.sharer(r.BucketName(), r.Name) != nil }
