package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

//go:embed wide.txt
var wideText string

// The sections of wide.txt.
const (
	onNode      = "node"
	onEmptyNode = "empty node"
	onCluster   = "three nodes"
	notTimed    = "not timed"
)

const (
	// growth is how many times the large input is larger than the small one.
	growth = 10
	// plainJob is the unit of the list. Its bucket needs 43 minutes to regain a unit, so none is deleted during the suite.
	plainJob = "RL.ALLOW $KEY 10000 300d"
)

// job is a line of wide.txt.
type job struct {
	section string
	unit    string // a key of input.counts, or "" if the work should not grow with the input
	text    string
}

func (j job) steps() []string { return strings.Split(j.text, " ; ") }

// duration returns how long the job is repeated in one round. The unit gets longer, because its noise is in every ratio.
func (j job) duration() time.Duration {
	if j.text == plainJob {
		return turnTime
	}
	return 100 * time.Millisecond
}

func wideJobs() (jobs []job) {
	var section string
	for line := range strings.SplitSeq(wideText, "\n") {
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			section = strings.Trim(line, "[]")
		case line[0] == '/':
			unit, text, _ := strings.Cut(line[1:], " ")
			jobs = append(jobs, job{section, unit, text})
		default:
			jobs = append(jobs, job{section, "", line})
		}
	}
	return jobs
}

func wideRows() (rows []row) {
	for _, j := range wideJobs() {
		if j.section != notTimed {
			rows = append(rows, row{software: rlserver, label: j.text, job: j})
		}
	}
	return rows
}

// wide times every job on a small and on a large input. A job that fails is reported after the others have run.
func (b *bench) wide(ctx context.Context, rows []row) (string, error) {
	if !slices.ContainsFunc(rows, func(r row) bool { return r.label == plainJob }) {
		rows = append(b.withBaseline(wideRows()[0]), rows...)
	}
	small, err1 := b.timeJobs(ctx, rows, b.keys/growth)
	large, err2 := b.timeJobs(ctx, rows, b.keys)
	in := input{clients: b.keys}
	text := fmt.Sprintf("The large input has %s clients and %s policies.\n", commas(int64(in.clients)), commas(int64(in.policies())))
	return text + wideTables(small, large, in), errors.Join(err1, err2)
}

// timeJobs returns a target for each row whose job has succeeded. A sample's requests are the repetitions of the job.
func (b *bench) timeJobs(ctx context.Context, rows []row, clients int) (done []*target, failed error) {
	in, err := b.writeInput(ctx, clients)
	if err != nil {
		return nil, err
	}
	sites := map[software]*site{}
	for len(rows) > 0 && ctx.Err() == nil {
		j := rows[0].job
		var targets []*target // the job's row, and perhaps its baseline
		for ; len(rows) > 0 && rows[0].job == j; rows = rows[1:] {
			targets = append(targets, &target{row: rows[0]})
		}
		err := b.alternate(ctx, targets, func(ctx context.Context, t *target) (s sample, err error) {
			if old := sites[t.software]; old == nil || old.section != j.section || j.section == onEmptyNode {
				old.close()
				if sites[t.software], err = b.openSite(ctx, t.software, j.section, in); err != nil {
					return s, err
				}
			}
			if s, err = sites[t.software].repeat(ctx, j, time.Duration(b.scaled(int(j.duration())))); err != nil {
				sites[t.software].section = "" // the next job needs new nodes
			}
			return s, err
		})
		if failed = errors.Join(failed, err); err == nil {
			done = append(done, targets...)
		}
	}
	for _, s := range sites {
		s.close()
	}
	return done, errors.Join(failed, ctx.Err())
}

// wideTables returns a table for each interface, with the worst job first. The jobs that visit all of something have a
// table of their own, in which their cost is divided by that number.
func wideTables(small, large []*target, in input) (text string) {
	micros := func(t *target) float64 { return median(t.each(sample.cpuPerMillion)) }
	overPlain := func(t *target, value func(sample) float64) float64 {
		plain := lookup(large, t.software, plainJob)
		if plain == nil {
			return 0
		}
		return median(t.each(value)) / micros(plain) / float64(cmp.Or(in.counts()[t.job.unit], 1))
	}
	ofSmall := func(value func(small, large *target) float64) func(*target) string {
		return func(t *target) string {
			if s := lookup(small, t.software, t.label); s != nil {
				return digits3(value(s, t))
			}
			return none
		}
	}
	columns := []column{
		{"small, CPU µs", ofSmall(func(s, _ *target) float64 { return micros(s) })},
		{"large", func(t *target) string { return digits3(micros(t)) }},
		{"growth", ofSmall(func(s, l *target) float64 { return micros(l) / micros(s) })},
		{"for each of the", func(t *target) string { return cmp.Or(t.job.unit, none) }},
		{"× RL.ALLOW", func(t *target) string { return digits3(overPlain(t, sample.cpuPerMillion)) }},
		{"in the nodes", func(t *target) string {
			if t.samples[0].cost.frontCPU == 0 {
				return none
			}
			return digits3(overPlain(t, sample.limiterCPU))
		}},
	}
	sorted := slices.SortedStableFunc(slices.Values(large), func(a, b *target) int {
		return cmp.Compare(overPlain(b, sample.cpuPerMillion), overPlain(a, sample.cpuPerMillion))
	})
	for _, title := range []string{"commands", "HTTP routes", "gRPC calls", "subcommands", "jobs that visit everything"} {
		others := func(t *target) bool { return t.job.table() != title }
		text += tabulate(title, slices.DeleteFunc(slices.Clone(sorted), others), columns...)
	}
	return text
}

// table returns the title of the job's table.
func (j job) table() string {
	if j.unit != "" {
		return "jobs that visit everything"
	}
	kind, _, _ := strings.Cut(j.steps()[len(j.steps())-1], " ")
	titles := map[string]string{"admin": "HTTP routes", "api": "HTTP routes", "grpc": "gRPC calls", "rlserver": "subcommands"}
	return cmp.Or(titles[kind], "commands")
}
