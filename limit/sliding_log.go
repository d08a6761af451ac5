package limit

// slidingLog records the time of every charge, so it allows at most Limit units in any interval of
// length Window. A unit charged at t stays used while now < t + Window.
//
// Its only state is Bucket.Log.
var slidingLog = algorithm{
	name:     "sliding-log",
	windowed: true,
	used: func(spec params, b counts, now int64) (whole, part int64) {
		return b.Log.unitsFrom(b.Log.firstAfter(now - spec.Window)), 0
	},
	waitFor: func(spec params, b counts, now, maxUsed int64) int64 {
		l := b.Log
		return addSat(l.at(l.lastAbove(maxUsed))-now, spec.Window)
	},
	fullIn: func(spec params, b counts, now, n int64) int64 {
		last := b.Log.last(now)
		if n > 0 {
			last = max(last, now)
		} else if b.Log.empty() || now-last >= spec.Window {
			return 0
		}
		return addSat(last-now, spec.Window)
	},
	take: func(spec params, b counts, now, n int64) counts {
		if b.Log == nil {
			b.Log = new(Log)
		}
		at := max(now, b.Log.last(now)) // keeps the entries sorted if the clock goes back
		b.Log.trim(at - spec.Window)
		b.Log.push(at, n, spec.Limit)
		return b
	},
	refund: func(_ params, b counts, _, n int64) (counts, int64) {
		b.Log.drop(n)
		return b, n
	},
	release: func(_ params, b counts, _, later, n int64) counts {
		b.Log.release(later, n)
		return b
	},
	add:      logAdd,
	giveBack: logGiveBack,
	withUsage: func(spec params, now, whole, _, _ int64) counts {
		l := new(Log)
		l.push(now, whole, spec.Limit)
		// Remove the new entry if it has no units. Otherwise the bucket would not count as full
		// until that entry expires.
		l.drop(0)
		return counts{Log: l}
	},
}
