package policy

import (
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
)

// This file has the word FAIR. The rule by which a fair bucket decides is in package limit.

// minFairBurst is the smallest burst in which the margins of clients differ enough.
const minFairBurst = 10

func fairWord() Word {
	return Word{
		Name: "FAIR", Field: "fair", Values: 1, List: true,
		Help: "is for a token bucket that many clients share. When few units are left, `FAIR client` denies the " +
			"busiest clients first. `FAIR team` denies the busiest teams first, where `team` is an attribute. " +
			"Separate several attributes with commas",
		Set: func(p *Policy, values [][]byte) error {
			p.Fair = splitNames(values[0])
			return nil
		},
		Get: func(p *Policy) [][]string { return valueIf(p.Fair != nil, strings.Join(p.Fair, ",")) },
	}
}

// compileFair refuses FAIR where it would have no effect, or would not work together with another option.
func compileFair(r *Rule) error {
	if r.Fair == nil {
		return nil
	}
	const example = "must name the attributes that tell the bucket's clients apart, such as FAIR client"
	if len(r.Fair) == 0 {
		return invalidf("FAIR", example)
	}
	r.Fair = slices.Clone(r.Fair)
	if err := checkAttrNames("FAIR", r.Fair); err != nil {
		return err
	}
	for _, name := range r.Fair {
		if _, err := input.Bool(name); err == nil {
			return invalidf("FAIR", example+"; got %s", quote(name))
		}
		if slices.ContainsFunc(r.perNames(), func(per string) bool { return strings.EqualFold(per, name) }) {
			return invalidf("FAIR", "cannot name %s, because each %[1]s has its own bucket; "+
				"use PER - (per: [] in a file) for one shared bucket", name)
		}
	}
	switch {
	case r.Algorithm != limit.TokenBucket:
		return invalidf("FAIR", "needs ALGO token-bucket, whose steady refill it divides; got %s", r.Algorithm)
	case r.Spec.Burst < minFairBurst:
		return invalidf("FAIR", "needs a BURST, which is LIMIT by default, of at least %d to keep units for quiet clients; got %d",
			minFairBurst, r.Spec.Burst)
	case r.Prefetch:
		return invalidf("FAIR", "cannot be used with PREFETCH, because only the bucket's owner knows who takes most")
	case r.Penalty != 0:
		return invalidf("FAIR", "cannot be used with PENALTY, because one client would lock out all that share the bucket")
	}
	return nil
}

// checkFairBursts returns an *Error if r and the policies that share its fair bucket have bursts that are too
// close. A margin can be half of a burst, and must not put a client behind those of a lower tier.
func (v *View) checkFairBursts(r *Rule) error {
	if r.Fair == nil {
		return nil
	}
	all := slices.DeleteFunc(v.Sharing(r.BucketName()), func(other *Rule) bool { return other.Name == r.Name })
	byBurst := map[int64]*Rule{}
	for _, sharer := range append(all, r) {
		byBurst[sharer.Spec.Burst] = sharer
	}
	bursts := slices.Sorted(maps.Keys(byBurst))
	for i := 1; i < len(bursts); i++ {
		if lower, higher := bursts[i-1], bursts[i]; lower > higher/2 {
			return invalidf("BURST", "of policy %s must be %d as in policy %s, or at most %d, because they share the bucket %s with FAIR; "+
				"got %d, with which its clients could displace those of the higher tier",
				quote(byBurst[lower].Name), higher, quote(byBurst[higher].Name), higher/2, quote(r.BucketName()), lower)
		}
	}
	return nil
}

// fairWarnings warns about the names in FAIR that requests are unlikely to have. All such requests would count as
// one client.
func (r *Rule) fairWarnings() (all []Warning) {
	for _, name := range r.Fair {
		text := "FAIR " + quote(name) + " tells apart only requests with an ATTR of this name; "
		if typo := countedTypo(name); typo != "" {
			all = append(all, r.warning("FAIR", text+strings.TrimPrefix(typo, needsAttribute)))
		} else if hint := r.perHint(name); hint != "" {
			all = append(all, r.hint("FAIR", name, text+strings.ReplaceAll(hint, "PER ", "FAIR ")))
		}
	}
	return all
}

// ContenderNames returns the attributes of PER and then those of FAIR.
func (r *Rule) ContenderNames() []string { return slices.Concat(r.perNames(), r.Fair) }

// Contender appends to dst the key of the request's sender among those who share its bucket. That is the key which the bucket would have if PER
// also had the attributes of FAIR. The rule must have FAIR.
func (r *Rule) Contender(dst []byte, req *Request) []byte {
	var text [maxPerText]byte
	start := len(dst)
	dst = r.Bucket(dst, req)
	dst = slices.Replace(dst, start, start+len(r.keyPrefix), r.contenderPrefix...)
	for _, name := range r.Fair {
		value := r.perValue(text[:0], req, name)
		if len(value) > MaxValue {
			value = appendKeyValue(text[:0], new(KeyHash(sha256.Sum256(value))))
		}
		dst = wire.AppendBytes(dst, value)
	}
	return dst
}
