package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// options holds the command line.
type options struct {
	suites    []suite
	rounds    int
	quick     bool
	keyCount  int // 0 for the suite's default
	only      *regexp.Regexp
	pipelines []int               // nil for the suite's default
	perSecond []int               // the fixed rates
	duration  time.Duration       // of a turn at a fixed rate
	flags     []string            // additional flags for rlserver, but not for the baseline
	programs  map[software]string // names or paths
	out       string              // "-" is standard output, and "" is docs/reference/benchmarks.md
}

// quickDivisor is the factor by which --quick reduces the keys and the load.
const quickDivisor = 20

func parseOptions(args []string, help io.Writer) (options, error) {
	o := options{only: regexp.MustCompile("")}
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.SetOutput(help)
	fs.Usage = func() { usage(fs) }
	fs.IntVar(&o.rounds, "rounds", 5, "`number` of times that each measurement is repeated")
	fs.BoolVar(&o.quick, "quick", false, "smoke test with one round, little load and meaningless numbers")
	fs.IntVar(&o.keyCount, "keys", 0, "`number` of keys, of records in clients, and of lines in replay\n"+
		"(default: one million, two million for new, ten million for large, 10,000 for rates, gateways and setup,\n"+
		"100,000 for wide;\n"+
		"in each turn, two million for full and eight million for full-large)")
	fs.Func("rows", "`regexp` that selects rows by name, such as 'INCR$|RL.ALLOW'", func(v string) (err error) {
		o.only, err = regexp.Compile(v)
		return err
	})
	fs.Func("pipelines", "`list` of pipeline lengths for existing, settle (default 1,16,64), conditions (1,16),\n"+
		"cluster (16,64), home (1,64), node and clients (1)",
		numbers(&o.pipelines, 1, 1000))
	o.perSecond = []int{3000, 10_000}
	fs.Func("rates", "`list` of requests per second for rates (default 3000,10000); gRPC gets only the first",
		numbers(&o.perSecond, 100, 100_000))
	fs.DurationVar(&o.duration, "duration", 6*time.Second,
		"`time` for which home, rates, node, gateways and setup measure a row in each round")
	rlserverPath := fs.String("rlserver", "", "`program` of rlserver (default: build it)")
	flags := fs.String("rlserver-flags", "", "additional `flags` for rlserver, separated by spaces;\n"+
		"the baseline and the suite replay do not get them")
	redisPath := fs.String("redis", "redis-server", "`program` of Redis 8.8 or later; rates, setup and middleware accept any version")
	valkeyPath := fs.String("valkey", "valkey-server", "`program` of Valkey")
	goaccessPath := fs.String("goaccess", "goaccess", "`program` of GoAccess")
	twemproxyPath := fs.String("twemproxy", "nutcracker", "`program` of twemproxy")
	ratelimitPath := fs.String("ratelimit", "", "`program` of envoyproxy/ratelimit; without it, its rows are left out")
	envoyPath := fs.String("envoy", ".cache/envoy/envoy/_bin/envoy", "`program` of Envoy")
	baselinePath := fs.String("baseline", "", "another rlserver `program`, which gets a copy of each rlserver row")
	fs.StringVar(&o.out, "out", "", "`file` whose marked regions get the full results, or - for only standard output\n"+
		"(default: print them, and update what docs/reference/benchmarks.md and "+chartFile+" show of them; but only print\n"+
		"with --quick, --keys, --rows, --pipelines, --rates, --duration, --rlserver, --rlserver-flags or --baseline)")

	var names []string
	for { // suites and flags may come in any order
		if err := fs.Parse(args); err != nil {
			return o, err
		}
		if fs.NArg() == 0 {
			break
		}
		names, args = append(names, fs.Arg(0)), fs.Args()[1:]
	}
	o.flags = strings.Fields(*flags)
	o.programs = map[software]string{
		rlserver: *rlserverPath, baseline: *baselinePath, nginx: "nginx", envoy: *envoyPath,
		redis: *redisPath, valkey: *valkeyPath, goaccess: *goaccessPath, twemproxy: *twemproxyPath, ratelimit: *ratelimitPath,
	}
	given := map[string]bool{}
	fs.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if o.quick && !given["rounds"] {
		o.rounds = 1
	}
	for _, name := range []string{"quick", "keys", "rows", "pipelines", "rates", "duration", "rlserver", "rlserver-flags", "baseline"} {
		if given[name] && !given["out"] {
			o.out = "-"
		}
	}
	errs := []error{o.setSuites(names)}
	if given["keys"] && o.keyCount < 1000 {
		errs = append(errs, fmt.Errorf("--keys must be at least 1000, got %d", o.keyCount))
	}
	if o.duration < 100*time.Millisecond || o.duration > time.Minute {
		errs = append(errs, fmt.Errorf("--duration must be from 100ms to 1m, got %s", o.duration))
	}
	if o.rounds < 1 {
		errs = append(errs, fmt.Errorf("--rounds must be at least 1, got %d", o.rounds))
	}
	return o, errors.Join(errs...)
}

// needs is the part of the usage that names the programs to install.
const needs = `
You need Linux with taskset, chrt and ss, GoAccess, twemproxy (Debian's nutcracker), Redis 8.8 or later, and Valkey.
Keep Valkey apart, because it brings its own redis-server:

  micromamba create -p ~/redis -c conda-forge redis-server
  micromamba create -p ~/valkey -c conda-forge valkey-server
  export PATH=~/redis/bin:~/valkey/bin:$PATH

The suite setup also needs nginx, Envoy and wrk, which make test-deps installs, and a ulimit -n of at least 16384.
The suite middleware needs wrk, npm and micromamba, and installs its pinned packages into .cache/bench.
The suite rates counts system calls only if perf stat -e raw_syscalls:sys_enter works, which usually needs root.
TMPDIR=/dev/shm measures without the stalls of a disk. To try a change in a few seconds:

  make bench ARGS="rates --rows 'twemproxy|one limit' --rates 3000 --rounds 1"
`

func usage(fs *flag.FlagSet) {
	fmt.Fprint(fs.Output(), "Usage: make bench ARGS='[suite...] [flags]'\n\nSuites (those with * run by default):\n")
	for _, s := range suites() {
		if s.standard {
			s.name += " *"
		}
		fmt.Fprintf(fs.Output(), "  %-12s%s\n", s.name, s.about)
	}
	fmt.Fprint(fs.Output(), needs+"\nFlags:\n")
	fs.PrintDefaults()
}

// numbers returns a function that parses a flag's list of numbers into to.
func numbers(to *[]int, least, most int) func(string) error {
	return func(list string) error {
		*to = nil
		for word := range strings.SplitSeq(list, ",") {
			n, err := strconv.Atoi(word)
			if err != nil || n < least || n > most {
				return fmt.Errorf("want numbers from %d to %d, separated by commas", least, most)
			}
			*to = append(*to, n)
		}
		return nil
	}
}

func (o *options) setSuites(names []string) error {
	var all []string
	for _, s := range suites() {
		all = append(all, s.name)
		if slices.Contains(names, s.name) || len(names) == 0 && s.standard {
			o.suites = append(o.suites, s)
		}
	}
	for _, name := range names {
		if !slices.Contains(all, name) {
			return fmt.Errorf("unknown suite %q; choose from %s", name, strings.Join(all, ", "))
		}
	}
	return nil
}

// scaled returns n, or a fraction of it with --quick.
func (o *options) scaled(n int) int {
	if o.quick {
		return n / quickDivisor
	}
	return n
}

func (o *options) keysFor(s suite) int {
	if o.keyCount > 0 {
		return o.keyCount
	}
	return o.scaled(s.keys)
}

func (o *options) pipelinesOr(defaults ...int) []int {
	if o.pipelines == nil {
		return defaults
	}
	return o.pipelines
}

// page returns the destination for the results of a suite.
func (o *options) page(root, suite string) page {
	if o.out != "" {
		return page{o.out, suite}
	}
	if _, ok := published()[suite]; !ok {
		return page{"-", suite}
	}
	return page{filepath.Join(root, "docs", "reference", "benchmarks.md"), suite}
}
