package main

import (
	"cmp"
	"math"
	"slices"
)

// cpuPerRequest is a title for cpuCell, because seconds per million are microseconds per request.
const cpuPerRequest = "CPU µs per request"

func atRate(targets []*target, rate int) []*target {
	return slices.DeleteFunc(slices.Clone(targets), func(t *target) bool { return t.load.rate != rate })
}

// costTables returns a table for each rate.
func (r *rateRun) costTables(targets []*target) (text string) {
	gateway := medianOf("in gateway or proxy", func(s sample) float64 {
		if s.cost.gatewayCPU == 0 {
			return math.NaN()
		}
		return 1e6 * s.cost.gatewayCPU / s.requests
	})
	switches := medianOf("context switches", func(s sample) float64 { return s.cost.switches / s.requests })
	syscalls := medianOf("system calls", func(s sample) float64 { return s.cost.syscalls })
	if !r.canCount {
		syscalls.cell = func(*target) string { return "not counted" }
	}
	for _, rate := range r.perSecond {
		text += tabulate(commas(int64(rate))+" requests/s", atRate(targets, rate),
			withLatency(column{cpuPerRequest, cpuCell}, gateway, switches, syscalls)...)
	}
	return text
}

// withLatency adds the percentiles to columns, and two warnings that appear only if a row needs them.
func withLatency(columns ...column) []column {
	const overloadedP50 = 10 // ms
	overloaded := column{"overloaded", func(t *target) string {
		if median(t.each(sample.p50)) > overloadedP50 {
			return "yes"
		}
		return none
	}}
	return append(columns, medianOf("p50, ms", sample.p50), medianOf("p99", sample.p99), overloaded, fallbackColumn())
}

func fallbackColumn() column {
	return column{"fallbacks, %", func(t *target) string {
		if total := t.total(); total.counted > 0 {
			return digits3(100 * total.countedPerRequest())
		}
		return none
	}}
}

// ratioTable compares pairs of rows, with a column for each rate.
func ratioTable(rates []int, targets []*target) string {
	header := []string{"×"}
	for _, rate := range rates {
		header = append(header, commas(int64(rate))+" requests/s")
	}
	var lines [][]string
	for _, pair := range []struct {
		title     string
		value     func(sample) float64
		label     string
		peer      software // "" if the reference is a row of the same program
		reference string
	}{
		{"CPU with one limit, over twemproxy", sample.cpuPerMillion, oneLimit, twemproxy, threeRedis},
		{"CPU with gRPC, over envoyproxy/ratelimit", sample.cpuPerMillion, grpcNodes, ratelimit, grpcRedis},
		{"CPU with three descriptors, over envoyproxy/ratelimit", sample.cpuPerMillion, grpcNodes + threeSuffix, ratelimit, grpcRedis + threeSuffix},
		{"p99 with gRPC, over envoyproxy/ratelimit", sample.p99, grpcNodes, ratelimit, grpcRedis},
		{"p50 with a team's limit, over rate and month", sample.p50, withTeam, "", withMonth},
	} {
		for _, s := range []software{rlserver, baseline} {
			line := []string{string(s) + ": " + pair.title}
			for _, rate := range rates {
				all := atRate(targets, rate)
				t, reference := lookup(all, s, pair.label), lookup(all, cmp.Or(pair.peer, s), pair.reference)
				line = append(line, ratioOf(pair.value, t, reference))
			}
			if line[1] != none {
				lines = append(lines, line)
			}
		}
	}
	return "\n" + table(header, lines)
}
