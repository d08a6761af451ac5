package history

import (
	"cmp"
	"slices"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/policy"
)

const windowWord = "WINDOW"

// FormerQuotas returns the quotas that the changes have deleted or taken out of their buckets, the latest first. They have
// those of their secrets that one of the known policies has too.
func (l *Log) FormerQuotas(known []*policy.Rule) (all []policy.Former) {
	secrets := map[string]string{}
	for _, r := range known {
		for _, a := range r.Attrs {
			if Masks(Policy, a.Name, a.Pattern) {
				secrets[mask(a.Pattern)] = a.Pattern
			}
		}
	}
	reveal := func(mask string) string { return cmp.Or(secrets[mask], "(secret)") }
	var slice yield.Slice
	for _, p := range l.policyParts() {
		for _, e := range slices.Backward(p.edits) {
			slice.Check()
			if e.Kind != Policy || e.Creates() {
				continue
			}
			before, after := e.Values()
			period, _ := calendar.ParsePeriod(before.text(windowWord))
			deleted := after.text(windowWord) == "" || after.text(limitWord) == "0"
			left := deleted || after.text(bucketWord) != before.text(bucketWord)
			if !left || period.Length < policy.QuotaWindow {
				continue
			}
			for _, f := range before {
				for i, text := range f.Texts {
					f.Texts[i] = replaceMasks(text, reveal)
				}
			}
			if r, err := compilePolicy(e.Name, before.replace(packedWord, nil), nil); err == nil && policy.IsQuota(r.Spec) {
				all = append(all, policy.Former{Rule: r, Deleted: deleted})
			}
		}
	}
	return all
}

// policyParts returns the parts that can have policies, the latest first.
func (l *Log) policyParts() []*part {
	parts := slices.Concat(l.parts[lists], l.parts[settings])
	slices.SortStableFunc(parts, func(a, b *part) int { return cmp.Compare(b.id, a.id) })
	return parts
}
