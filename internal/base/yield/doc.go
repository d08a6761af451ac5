// Package yield has the rule by which background work leaves the CPU to decisions.
//
// Each long loop of the server calls [Slice.Check]. Measure a change with "make bench ARGS=latency".
package yield
