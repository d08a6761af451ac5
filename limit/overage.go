package limit

import "cmp"

// A fixed window may allow more units than its Limit, so that they can be billed. Its Burst is then the most
// that it allows. Decisions read only Burst, and Limit tells how many of the used units are included. It may be 0.

// UnlimitedOverage is the overage of a fixed window that allows MaxUnits, the most that it can count.
const UnlimitedOverage = -1

// WithOverage returns s, a fixed window, with room for that many units beyond its Limit. units is
// UnlimitedOverage, or 0 to MaxUnits. The capacity never exceeds MaxUnits.
func (s Spec) WithOverage(units int64) Spec {
	if units == UnlimitedOverage {
		units = MaxUnits
	}
	s.Burst = min(s.Limit+units, MaxUnits)
	return s
}

// Overage returns the units that s allows beyond its Limit in each window. It is 0 unless s is a fixed window.
func (s Spec) Overage() int64 {
	if s.Algorithm != FixedWindow {
		return 0
	}
	return s.Burst - s.Limit
}

// StoredSpec validates a spec that a server has written, whatever its Bounds were. Unlike Bounds.Spec, it
// accepts a fixed window with an overage, whose limit may be 0.
func StoredSpec(a Algorithm, limit, window, burst int64) (Spec, error) {
	widest := Bounds{MaxLog: MaxUnits}
	if a != FixedWindow || burst <= limit || burst > MaxUnits {
		return widest.Spec(a, limit, window, burst)
	}
	spec, err := widest.Spec(a, cmp.Or(limit, 1), window, 0)
	if err != nil {
		return Spec{}, err
	}
	spec.Limit = limit
	return spec.WithOverage(burst - limit), nil
}
