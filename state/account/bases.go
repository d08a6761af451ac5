package account

import (
	"slices"

	"github.com/rlserver/rlserver/limit"
)

// While a slot has gaps, copies of it may return from nodes that failed. Such a copy shares some of its
// units with the owner's count. To tell which, the count keeps a base for each gap.

// Gaps are the takeovers of a slot from before which copies may still return.
type Gaps struct {
	Versions []uint64 // the slot versions of the takeovers, ascending
	Since    int64    // when this node learned of the last one
}

// Latest returns the slot version of the last gap, or 0.
func (g Gaps) Latest() uint64 {
	if len(g.Versions) == 0 {
		return 0
	}
	return g.Versions[len(g.Versions)-1]
}

// Base is the part of a count that was charged before the slot version Version. It has no request IDs,
// and is immutable.
type Base struct {
	Version uint64
	Spec    limit.Spec
	Bucket  limit.Bucket
}

// MaxBaseLog bounds the entries of a base's sliding log, which travel with every change of the bucket.
const MaxBaseLog = 256

// basesInUse reports whether a base has used units. c must then stay even if a refund has filled
// it, or a returning copy would charge those units again.
func (c *Count) basesInUse(now int64) bool {
	return slices.ContainsFunc(c.Bases, func(b Base) bool { return limit.FullIn(b.Spec, &b.Bucket, now) > 0 })
}

// AddBases gives c, which is about to change, a base for each gap, and reports whether it needed any. While memory is
// full, a stranger's count gets none: Merge may then add too little, which is better than evicting another bucket.
func (f *Facts) AddBases(c *Count) bool {
	if !c.LacksBases(f.Gaps, f.Now) || !f.hasRoomFor(c) {
		return false
	}
	c.Bases = frozen(c.stages(f.Gaps.Versions)[:len(f.Gaps.Versions)], f.Now)
	return true
}

// LacksBases reports whether c needs more bases before it changes. It reads only Spec, Strict and Bases, so that most
// decisions need load no more.
func (c *Count) LacksBases(g Gaps, now int64) bool {
	if g.Latest() == 0 || c.changedSince(g) || !c.merges() {
		return false
	}
	// Units from before the gap are gone after two refills, which a sliding window needs.
	refill := float64(c.Spec.Window) * float64(c.Spec.Burst) / float64(c.Spec.Limit+c.Spec.Overage())
	return float64(now-g.Since) <= 2*refill
}

// baseAt returns the index of the base that has c's units from before a slot version, or -1 if c has not
// changed since.
func (c *Count) baseAt(version uint64) int {
	return slices.IndexFunc(c.Bases, func(b Base) bool { return b.Version >= version })
}

// changedSince reports whether c has a base for the last gap, which it gets at its first change after that.
func (c *Count) changedSince(g Gaps) bool { return c.baseAt(g.Latest()) >= 0 }

// stages are a bucket as it was before each gap, and last as it is now. They may share their logs.
type stages []Base

func (c *Count) stages(versions []uint64) stages {
	all := slices.Repeat(stages{{Spec: c.Spec, Bucket: c.Bucket}}, len(versions)+1)
	for i, version := range versions {
		if at := c.baseAt(version); at >= 0 {
			all[i] = c.Bases[at]
		}
		all[i].Version, all[i].Bucket.Reservations = version, nil
	}
	return all
}

// used returns the units that stage i still uses. There are none before the first stage.
func (all stages) used(i int, now int64) int64 {
	if i < 0 {
		return 0
	}
	return limit.Used(all[i].Spec, &all[i].Bucket, now)
}

// gained returns the units that were charged between stage i and the one before.
func (all stages) gained(i int, now int64) int64 { return all.used(i, now) - all.used(i-1, now) }

// frozen returns stages as bases, with logs of their own.
func frozen(all stages, now int64) []Base {
	bases := slices.Clone(all)
	for i := range bases {
		if b := &bases[i]; b.Bucket.Log != nil {
			b.Bucket.Log = b.Bucket.Log.After(now - b.Spec.Window).Shortened(MaxBaseLog)
		}
	}
	return bases
}
