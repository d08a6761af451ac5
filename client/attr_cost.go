package client

import "strconv"

// AttrCost sets the cost for the policies whose Cost is name, such as "tokens". Other policies still
// charge the cost of the call. Pass it to Check, WaitCheck, ReserveCheck or Reservation.Settle.
//
// Prefer it to a number in Request.Attrs, which it overrides. The client cannot tell that such a
// number is a cost, so it does not return those units after a failed ReserveCheck.
func AttrCost(name string, units int64) Option {
	return func(opts callOptions) callOptions {
		opts.attrCosts = opts.attrCosts.With(name, units)
		return opts
	}
}

// costOf returns the units that the policy charges for a call: the value of the policy's cost
// attribute if the call has one, and otherwise the call's own cost.
func (r *cachedPolicy) costOf(q *decisionKey, opts callOptions) int64 {
	if r.cost == "" {
		return opts.cost
	}
	if cost := opts.attrCosts.Find(r.cost); cost != nil {
		return cost.Units
	}
	for name, value := range q.unpackAttrs {
		if name != r.cost {
			continue
		}
		if units, err := strconv.ParseUint(value, 10, 64); err == nil {
			return int64(min(units, maxUnits))
		}
	}
	return opts.cost
}
