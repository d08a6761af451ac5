// Command bench measures rlserver on one Linux machine and updates docs/reference/benchmarks.md.
//
//	go run ./scripts/bench [suite...] [flags]
//
// Every suite prints its results, and those in published also rewrite their marked regions of that page.
// -h lists the suites and the flags.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
)

func main() {
	// Stop the servers before exiting on a signal, including a closed terminal or output pipe.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// suite is a group of measurements.
type suite struct {
	name, about string
	standard    bool  // runs if the command line names no suite
	keys        int   // default of --keys
	threads     int   // threads that send the load; 0 for one per core
	rows        []row // before --rows and --baseline are applied
	measure     func(*bench, context.Context, []row) (markdown string, err error)
}

// suites returns all suites. RESP load comes from one thread, as with redis-benchmark, so that the
// server keeps a core on a machine with two.
func suites() []suite {
	const million = 1_000_000
	newRows := []row{increx("86400"), allow("86400")}
	return []suite{
		{"home", "a plain client and three nodes, beside Redis with sentinels", true, million, 1, plainRows(100, 1), (*bench).home},
		{"existing", "decisions for existing keys, beside Redis and Valkey", true, million, 1, existingRows(), (*bench).existing},
		{"new", "CPU time and memory for new keys", true, 2 * million, 1, newRows, (*bench).newKeys},
		{"steady", "new keys arrive while old ones are deleted", true, 0, 1, steadyRows(), (*bench).steady},
		{"full", "new keys at a memory limit of 128 MiB", true, 2 * million, 1, fullRows("128mb"), (*bench).full},
		{"cluster", "three nodes, with and without forwarding", true, million, 1, newRows, (*bench).cluster},
		{"rates", "single requests at fixed rates, beside twemproxy and ratelimit", true, 10_000, 1, rateRows(), (*bench).rates},
		{"node", "a replicated node at 62,500 requests per second", true, million, 1, busyNodeRows(), (*bench).busyNode},
		{"gateways", "one bucket for everybody, with 8 nodes and 50 gateways", true, 10_000, 1, gatewayRows(), (*bench).gateways},
		{"setup", "nginx and Envoy in front of three nodes, also in a flood", true, 10_000, 1, setupRows(), (*bench).setup},
		{"latency", "the slowest replies at a fixed rate, during other work", false, million, 1, latencyRows(), (*bench).latency},
		{"large", "like new, with ten million keys", false, 10 * million, 1, newRows, (*bench).newKeys},
		{"full-large", "like full, at 1 GiB", false, 8 * million, 1, fullRows("1gb"), (*bench).full},
		{"disk", "the --sync modes, and a restart after a crash", false, million, 1, diskRows(), (*bench).disk},
		{"settle", "reservations and their settlements", false, million, 1, settleRows(), (*bench).settle},
		{"conditions", "RL.CHECK with many address ranges or patterns", false, million, 1, conditionRows(), (*bench).conditions},
		{"clients", "importing records, and RL.CHECK with them", false, million, 1, clientRows(), (*bench).clients},
		{"proxies", "Envoy's gRPC calls, the JSON API and forward-auth", false, million, 0, nil, (*bench).proxies},
		{"middleware", "Express and FastAPI, beside express-rate-limit and slowapi", false, 0, 1, middlewareRows(), (*bench).middleware},
		{"wide", "each command, route, gRPC call and subcommand, on a small and a large input", false, 100_000, 0, wideRows(), (*bench).wide},
		{"replay", "reading an access log, beside GoAccess", false, million, 3, replayRows(), (*bench).replay},
		{"profile", "writes " + profileFile + "; make pgo runs it", false, million, 1, profileRows(), (*bench).profile},
	}
}

// run runs the suites that args selects, until they finish or ctx ends. It stops all servers before
// it returns.
func run(ctx context.Context, args []string, stdout, progress io.Writer) (err error) {
	if slices.Equal(args, []string{generatorArg}) {
		return generate(ctx, stdout)
	}
	o, err := parseOptions(args, progress)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	b := bench{options: o, progress: progress}
	if b.root, err = moduleRoot(ctx); err != nil {
		return err
	}
	if b.machine, err = describeMachine(); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "rlserver-bench-"); err != nil {
		return err
	}
	defer func() {
		b.stopAll()
		err = errors.Join(err, os.RemoveAll(b.dir))
	}()
	if err := b.prepare(ctx); err != nil {
		return err
	}
	for _, s := range o.suites {
		text, failure := b.runSuite(ctx, s)
		if failure != nil && s.name == "wide" {
			fmt.Fprint(stdout, text) // the jobs that have succeeded
		}
		if failure == nil {
			failure = b.publish(s.name, text, stdout)
		}
		if failure != nil { // the other suites are still worth their time
			err = errors.Join(err, fmt.Errorf("%s: %w", s.name, failure))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

// publish writes the results of a suite to --out. Without that flag it prints them, puts their excerpt into the
// page, and draws the chart if the chart shows them.
func (b *bench) publish(suite, results string, stdout io.Writer) error {
	p := b.page(b.root, suite)
	if b.out != "" || p.file == "-" {
		return p.write(results, stdout)
	}
	if _, err := io.WriteString(stdout, results); err != nil {
		return err
	}
	region := excerpt(results, published()[suite])
	if err := p.write(region, stdout); err != nil || suite != chartSuite {
		return err
	}
	chart, err := drawChart(region)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.root, chartFile), []byte(chart), 0o644)
}

// prepare checks the page and finds all programs, so that a mistake shows before minutes of
// measuring.
func (b *bench) prepare(ctx context.Context) error {
	for _, s := range b.suites {
		if _, err := b.page(b.root, s.name).read(); err != nil {
			return err
		}
		rows := b.selectRows(s.rows)
		if len(rows) == 0 && len(s.rows) > 0 {
			return fmt.Errorf("--rows %q matches no row of the suite %s", b.only, s.name)
		}
		for _, r := range rows {
			if err := errors.Join(b.findFront(ctx, r.stack), b.find(ctx, r.software)); err != nil {
				return err
			}
		}
	}
	return b.build(ctx)
}

// runSuite returns the results of s as Markdown.
func (b *bench) runSuite(ctx context.Context, s suite) (string, error) {
	defer b.stopAll()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(s.threads))
	b.logf("suite %s", s.name)
	b.keys = b.keysFor(s)
	rows := b.selectRows(s.rows)
	text, err := s.measure(b, ctx, rows)
	return b.header(s.name, rows) + text + "\n", err
}
