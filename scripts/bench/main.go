// Command bench measures rlserver on one machine and updates a marked region of docs/benchmarks.md.
// It needs Linux, redis-server and redis-benchmark.
//
//	go run ./scripts/bench [flags]            comparison with Redis (make bench)
//	go run ./scripts/bench policies [flags]   policy changes and RL.CHECK
//	go run ./scripts/bench cluster [flags]    forwarding between nodes
//	go run ./scripts/bench disk [flags]       persistence
//	go run ./scripts/bench replica [flags]    replication
//	go run ./scripts/bench loads [flags]      other key distributions, connections and denials
//	go run ./scripts/bench settle [flags]     requests with ID and END
//	go run ./scripts/bench proxies [flags]    Envoy's gRPC calls, the JSON API and forward-auth
//
// The page gets a summary; --out writes the full report elsewhere. --quick is a smoke test whose
// numbers are meaningless. -h lists all flags.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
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

// suite runs a group of benchmarks and returns the Markdown for its part of docs/benchmarks.md.
type suite func(*bench, context.Context) (text string, err error)

// suites returns the suites that the first command-line argument can select.
func suites() map[string]suite {
	return map[string]suite{
		"policies": (*bench).policies,
		"cluster":  (*bench).nodes,
		"disk":     (*bench).disk,
		"replica":  (*bench).replica,
		"loads":    (*bench).loads,
		"proxies":  (*bench).proxies,
		"settle":   (*bench).settle,
	}
}

// run runs the suite that args selects, until it finishes or ctx ends. It stops all servers before
// it returns.
func run(ctx context.Context, args []string, stdout, progress io.Writer) (err error) {
	region, measure := "bench", suite((*bench).requests)
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		region, measure, args = args[0], suites()[args[0]], args[1:]
		if measure == nil {
			return fmt.Errorf("unknown suite %q; choose one of %s", region, strings.Join(slices.Sorted(maps.Keys(suites())), ", "))
		}
	}
	o, err := parseOptions(args, progress)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	root, err := moduleRoot(ctx)
	if err != nil {
		return err
	}
	out, err := o.page(root, region)
	if err != nil {
		return err
	}
	b := bench{options: o, root: root, progress: progress}
	if b.machine, err = thisMachine(ctx); err != nil {
		return err
	}
	if b.dir, err = os.MkdirTemp("", "rlserver-bench-"); err != nil {
		return err
	}
	defer func() {
		b.stopAll()
		err = errors.Join(err, os.RemoveAll(b.dir))
	}()
	text, err := measure(&b, ctx)
	if text == "" {
		return err
	}
	return errors.Join(err, out.write(text, stdout)) // keep the results even if writing --raw failed
}
