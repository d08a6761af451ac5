package decide

import (
	"slices"
	"strconv"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// This file finds the units that a request takes from the bucket of one policy.

// PriceOf returns the price that the policies with COST price charge for a request. It returns nil if no price
// matches, or if the request has a cost of its own.
func PriceOf(view *policy.View, about *policy.Request, req limit.Request) *policy.Rule {
	isPrice := func(attr policy.RequestAttr) bool { return string(attr.Name) == policy.PriceAttr }
	if about.OwnCost || req.Cost != 1 || req.AtMost || slices.ContainsFunc(about.Attrs, isPrice) {
		return nil
	}
	return view.Price(about)
}

// ApplyRule sets the cost of rule's bucket, if the rule takes it from an attribute or a price, and returns that
// price or nil. It fails with ErrInvalid if the rule cannot decide req.
func ApplyRule(
	bucket *policy.Ask, view *policy.View, rule *policy.Rule, about *policy.Request, req limit.Request,
) (price *policy.Rule, _ error) {
	if rule.Cost == policy.PriceAttr {
		if price = PriceOf(view, about, req); price != nil {
			bucket.HasCost, bucket.Cost = true, price.Price
		}
	}
	for i := 0; rule.Cost != "" && i < len(about.Attrs); i++ {
		attr := &about.Attrs[i]
		if string(attr.Name) != rule.Cost {
			continue
		}
		least := uint64(0)
		if req.AtMost {
			least = 1
		}
		cost, err := strconv.ParseUint(string(attr.Value), 10, 64)
		if err != nil || cost < least || cost > limit.MaxUnits {
			return nil, fieldErrorf(ErrInvalid, "ATTR", "%s is the cost for policy %s and must be an integer between %d and %d, got %s",
				rule.Cost, Quote([]byte(rule.Name)), least, int64(limit.MaxUnits), Quote(attr.Value))
		}
		bucket.HasCost, bucket.Cost = true, int64(cost)
	}
	if err := rule.Spec.Algorithm.Check(bucket.Request(req)); err != nil {
		return nil, &RuleError{rule.Name, err}
	}
	return price, nil
}
