package main

import (
	"fmt"
	"math"
	"slices"
)

// header returns the lines that begin the region of a suite.
func (b *bench) header(suite string, rows []row) string {
	text := fmt.Sprintf("`make bench ARGS=%s`, rounds: %d. %s", suite, b.rounds, b.machine)
	for _, s := range []software{redis, valkey, goaccess, twemproxy, nginx, envoy, ratelimit, expressRateLimit, slowapi} {
		uses := func(r row) bool { return r.software == s || s == envoy && r.stack.grpc && r.stack.front != "" }
		if slices.ContainsFunc(rows, uses) && b.versions[s] != "" {
			text += fmt.Sprintf(", %s %s", s, b.versions[s])
		}
	}
	if b.quick {
		text += ". **With --quick: do not rely on these numbers**"
	}
	return text + ".\n"
}

// cpuPerMillion is the usual title for cpuCell.
const cpuPerMillion = "CPU s per million"

// column is a column of a table with one line per target.
type column struct {
	title string
	cell  func(*target) string
}

// medianOf returns a column with the median of a value over the rounds.
func medianOf(title string, value func(sample) float64) column {
	return column{title, func(t *target) string { return digits3(median(t.each(value))) }}
}

// lookup returns the target with this software and label, or nil.
func lookup(targets []*target, s software, label string) *target {
	for _, t := range targets {
		if t.software == s && t.label == label {
			return t
		}
	}
	return nil
}

// cpuRatio formats the CPU time of t over that of reference, which may be nil.
func cpuRatio(t, reference *target) string { return ratioOf(sample.cpuPerMillion, t, reference) }

// ratioOf is cpuRatio for any value.
func ratioOf(value func(sample) float64, t, reference *target) string {
	if t == nil || reference == nil || reference == t {
		return none
	}
	return spread(ratios(t.each(value), reference.each(value)))
}

// over returns a column with each target's CPU time over that of the given row. The baseline is
// compared with its own copy of a row of rlserver. Redis and Valkey get no ratio.
func over(targets []*target, s software, label string) column {
	return column{"× " + label, func(t *target) string {
		if t.software == redis || t.software == valkey {
			return none
		}
		if s == rlserver && t.software == baseline {
			return cpuRatio(t, lookup(targets, baseline, label))
		}
		return cpuRatio(t, lookup(targets, s, label))
	}}
}

// cpuCell formats the median CPU seconds per million requests. It adds the mean if that differs by
// more than 5%, because a median hides work that only some rounds do.
func cpuCell(t *target) string {
	middle := round3(median(t.each(sample.cpuPerMillion)))
	mean := round3(t.total().cpuPerMillion())
	if math.Abs(mean-middle) > 0.05*middle {
		return fmt.Sprintf("%s (mean %s)", digits3(middle), digits3(mean))
	}
	return digits3(middle)
}

// results returns a table with the speed and CPU time of the targets, followed by more columns.
func results(title string, targets []*target, more ...column) string {
	columns := []column{medianOf("requests/s", sample.perSecond), {cpuPerMillion, cpuCell}}
	return tabulate(title, targets, append(columns, more...)...)
}

// tabulate returns a table with the columns and the ratio to the baseline. It omits columns without
// values.
func tabulate(title string, targets []*target, columns ...column) string {
	columns = append(columns, column{"× baseline", func(t *target) string {
		if t.software != rlserver {
			return none
		}
		return cpuRatio(t, lookup(targets, baseline, t.label))
	}})
	header, lines := []string{title}, make([][]string, len(targets))
	for i, t := range targets {
		lines[i] = []string{t.name()}
	}
	for _, c := range columns {
		if !slices.ContainsFunc(targets, func(t *target) bool { return c.cell(t) != none }) {
			continue
		}
		header = append(header, c.title)
		for i, t := range targets {
			lines[i] = append(lines[i], c.cell(t))
		}
	}
	return "\n" + table(header, lines)
}

func pipelineTitle(length int) string { return fmt.Sprintf("pipeline %d", length) }

// keysLine returns a sentence with the number of keys.
func (b *bench) keysLine(kind string) string {
	return fmt.Sprintf("%s %s keys.\n", commas(int64(b.keys)), kind)
}
