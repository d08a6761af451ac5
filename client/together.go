package client

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Several policies can apply to a request, but a reply names one, and a fallback applies one. This file tells which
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
