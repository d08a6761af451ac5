package main

import (
	"math"
	"slices"
)

// known returns a sorted copy of xs without NaNs, which stand for missing measurements.
func known(xs []float64) []float64 {
	xs = slices.DeleteFunc(slices.Clone(xs), math.IsNaN)
	slices.Sort(xs)
	return xs
}

// median returns the median of xs, ignoring NaNs. It returns NaN if no value remains.
func median(xs []float64) float64 {
	xs = known(xs)
	n := len(xs)
	switch {
	case n == 0:
		return math.NaN()
	case n%2 == 1:
		return xs[n/2]
	}
	return (xs[n/2-1] + xs[n/2]) / 2
}

// ratios returns xs[i]/by[i] for each round i. A temporary slowdown of the machine affects both
// values of a round, so these ratios are more stable than a ratio of medians.
func ratios(xs, by []float64) []float64 {
	out := make([]float64, min(len(xs), len(by)))
	for i := range out {
		out[i] = math.NaN()
		if by[i] > 0 {
			out[i] = xs[i] / by[i]
		}
	}
	return out
}

func sum(xs []float64) (total float64) {
	for _, x := range xs {
		total += x
	}
	return total
}
