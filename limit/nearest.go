package limit

// Clearly different limits on one key have a bucket each. This file says which bucket a limit uses, and how a new one begins.

// MaxBuckets is the most buckets that one key has.
const MaxBuckets = 4

// Near reports whether the limits and the windows of two specs each differ by less than a factor of two.
func (s Spec) Near(other Spec) bool {
	larger, _ := distance(s, other)
	return larger.below(factor{2, 1})
}

// Nearest returns the index of the spec, among those of a key's buckets, whose bucket a request under spec uses and changes.
// It returns -1 if the request gets a new bucket: none is Near, and the key has fewer than MaxBuckets.
//
// A further limit must not replace a bucket, because a limit that is computed for each request would then never deny.
func Nearest(stored []Spec, spec Spec) int {
	nearest := -1
	for i := range stored {
		usable := stored[i].Near(spec) || len(stored) >= MaxBuckets
		if usable && (nearest < 0 || nearer(stored[i], stored[nearest], spec)) {
			nearest = i
		}
	}
	return nearest
}

// Inherit gives b, a key's new bucket of spec, what it takes over from other, the key's bucket of from, unless b has as much.
// It takes over only within one window: the used units if spec has the higher limit, and otherwise the used fraction, rounded down.
// So 10 of 100 become 10 of 1,000, 2 of 20, or 0 of 5. other is not changed, and its request IDs are not copied.
func Inherit(spec Spec, b *Bucket, from Spec, other *Bucket, now int64) {
	if spec.Window != from.Window || !keepsIDs(from, spec) {
		return
	}
	units := Used(from, other, max(now, other.Pause.End)) // the rest of a pause is no use
	if spec.Limit < from.Limit && spec.Burst < from.Burst {
		units, _ = product(units, spec.Burst).quoRem(from.Burst)
	}
	if units <= Used(spec, b, now) {
		return
	}
	*b = Bucket{}
	if spec.Algorithm == Concurrency {
		spec.take(b, now, units)
	} else {
		Add(spec, b, from, other, now, units)
	}
}

// factor is the quotient of two positive numbers, and at least 1.
type factor struct{ high, low int64 }

func factorOf(a, b int64) factor { return factor{max(a, b), min(a, b)} }

func (f factor) below(other factor) bool {
	return !product(other.high, f.low).atMost(product(f.high, other.low))
}

// distance returns the factors by which the limits and the windows of two specs differ.
func distance(a, b Spec) (larger, smaller factor) {
	limits, windows := factorOf(a.Limit, b.Limit), factorOf(a.Window, b.Window)
	if limits.below(windows) {
		return windows, limits
	}
	return limits, windows
}

// nearer reports whether a is nearer to spec than b is.
func nearer(a, b, spec Spec) bool {
	largerA, smallerA := distance(a, spec)
	largerB, smallerB := distance(b, spec)
	if largerB.below(largerA) {
		return false
	}
	return largerA.below(largerB) || smallerA.below(smallerB)
}
