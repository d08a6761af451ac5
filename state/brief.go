package state

import (
	"time"

	"github.com/rlserver/rlserver/limit"
)

// briefTime is the time within which a bucket must be full again for its charge to be brief. A takeover takes
// four times as long. See "Brief charges" in DESIGN.md.
const briefTime = int64(250 * time.Millisecond)

// collectorsOf returns the collectors that must read the result of c, which are none after a brief charge.
// e is the bucket's entry, or nil. The caller must know that c leaves its spec as it is.
func (s *Store) collectorsOf(c *change, e *entry) Collector {
	if !s.skipsBrief || !c.leavesUnits || c.fullIn >= briefTime {
		return s.collect
	}
	lastsBeyondUnits := c.strict || c.spec.IsQuota() || needsRare(&c.bucket)
	hasOtherParts := c.mayHaveSiblings(e) || s.Gaps.of(c.slot) != nil
	if lastsBeyondUnits || hasOtherParts || limit.FullIn(c.spec, &c.bucket, c.now) > briefTime {
		return s.collect
	}
	return 0
}

// decided notes the decision d, which has changed c's bucket.
func (c *change) decided(d *limit.Decision) {
	c.fullIn = (d.ResetMS - 1) * int64(time.Millisecond)
	c.leavesUnits = d.Remaining > 0
}
