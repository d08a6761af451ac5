package policy

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rlserver/rlserver/internal/base/input"
)

// hashTier hashes a request's tier in lower case. Tiers match in any case, because records and policies often come
// from different hands.
func hashTier(seed maphash.Seed, tier []byte) uint64 {
	if !slices.ContainsFunc(tier, func(c byte) bool { return c >= 'A' && c <= 'Z' || c >= utf8.RuneSelf }) {
		return maphash.Bytes(seed, tier)
	}
	lower := make([]byte, 0, 64)
	for _, c := range string(tier) {
		lower = utf8.AppendRune(lower, unicode.ToLower(c))
	}
	return maphash.Bytes(seed, lower)
}

// spelledTier returns a tier as the rule's TIER spells it, so that PER tier has one bucket for all spellings.
func (r *Rule) spelledTier(tier []byte) []byte {
	list := r.list(attrTier)
	if slices.ContainsFunc(list, func(x condition) bool { return x.text == string(tier) }) {
		return tier
	}
	if i := slices.IndexFunc(list, func(x condition) bool { return strings.EqualFold(x.text, string(tier)) }); i >= 0 {
		return []byte(list[i].text)
	}
	return tier
}

// TierWarnings compares at most maxUnknownTiers tiers of records with maxKnownTiers of policies.
const (
	maxUnknownTiers = 20
	maxKnownTiers   = 1000
)

// TierWarnings returns a warning for each tier in changes that no policy names, unless no policy names any.
// Such a client would silently get the limits of a stranger, or none.
func (v *View) TierWarnings(changes []RecordChange) (warnings []string) {
	if v.census.tiers.isEmpty() {
		return nil
	}
	var unknown, known []string
	for i := 0; i < len(changes) && len(unknown) < maxUnknownTiers; i++ {
		if tier := changes[i].Tier; tier != nil && *tier != "" && !slices.Contains(unknown, *tier) {
			if _, named := countsIn(v.census.tiers).Get(strings.ToLower(*tier)); !named {
				unknown = append(unknown, *tier)
			}
		}
	}
	countsIn(v.census.tiers).Scan(func(tier string, _ int) bool {
		known = append(known, tier)
		return len(unknown) > 0 && len(known) < maxKnownTiers
	})
	for _, tier := range unknown {
		rest := ", so only policies without TIER apply"
		if near := input.Nearest(tier, known...); near != "" {
			rest = fmt.Sprintf("; did you mean %s?", quote(near))
		}
		warnings = append(warnings, "no policy has the tier "+quote(tier)+rest)
	}
	return warnings
}
