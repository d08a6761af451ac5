package main

import (
	"regexp"
	"slices"
	"strings"
)

// published returns the suites that have a region in docs/reference/benchmarks.md. The page has only the figures by
// which a user chooses, so each suite has a pattern for the titles of the tables, rows and columns that it leaves out.
func published() map[string]string {
	return map[string]string{
		"home":       `requests/s`,
		"existing":   `pipeline 64|between its turns|× INCR`,
		"latency":    `p99\.9|p99 × Redis.*|work, s|.* (ranges|usage|nodes|process)`,
		"new":        `requests/s|× INCREX`,
		"large":      `requests/s|× INCREX`,
		"full-large": `requests/s|× INCREX`,
		"cluster":    `pipeline 16|× one node|× direct`,
		"rates":      `×|% of a core|in gateway or proxy|context switches|system calls|p50, ms|twemproxy.*|.* (month|everybody.*|gRPC.*)`,
		"node":       ``,
		"disk":       `restart|journal bytes per request`,
		"clients":    `pipeline 1|100,000|×|CPU s of .*|.* right after|.* in all rounds|.* gateway is ready, s`,
		"setup":      `flood, 100 connections|.* to any node|× peer|limiter × RL\.CHECK|p50, ms|answers/s`,
		"middleware": `connections: 4`,
	}
}

// excerpt returns the first paragraph of a suite's results, which describes the run, and its tables without the
// parts whose whole title matches omit.
func excerpt(results, omit string) string {
	omitted := regexp.MustCompile("^(" + omit + ")$").MatchString
	run, tables := splitResults(results)
	text := run + "\n"
	for _, lines := range tables {
		header := lines[0]
		if omitted(header[0]) {
			continue
		}
		var kept [][]string
		for _, line := range lines {
			if omitted(line[0]) {
				continue
			}
			var cells []string
			for i, cell := range line {
				if !omitted(header[i]) {
					cells = append(cells, cell)
				}
			}
			kept = append(kept, cells)
		}
		text += "\n" + table(kept[0], kept[1:])
	}
	return text
}

// splitResults returns the first paragraph of a suite's results, and the cells of each table. A table's first line
// is its header.
func splitResults(results string) (run string, tables [][][]string) {
	run, rest, _ := strings.Cut(strings.TrimSpace(results), "\n\n")
	for paragraph := range strings.SplitSeq(rest, "\n\n") {
		var lines [][]string
		for line := range strings.Lines(paragraph) {
			if strings.HasPrefix(line, "|") {
				lines = append(lines, strings.Split(strings.Trim(line, "| \n"), " | "))
			}
		}
		if len(lines) > 1 {
			tables = append(tables, slices.Delete(lines, 1, 2)) // the rule under the header
		}
	}
	return run, tables
}
