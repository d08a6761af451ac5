package main

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestRateTables(t *testing.T) {
	o, err := parseOptions([]string{"--baseline", "old", "--rows", "twemproxy|one limit", "--rates", "3000"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	r := &rateRun{bench: &bench{options: o}, canCount: true}
	var targets []*target
	for i, row := range o.selectRows(rateRows()) {
		one := r.targets(row)[0]
		one.samples = []sample{{
			requests: 1000, cpu: 0.1 * float64(i+1), counted: float64(i / 2), latency: latency{P50: 0.0002, P99: 0.001},
			cost: cost{gatewayCPU: 0.05, switches: 3500, syscalls: 17},
		}}
		targets = append(targets, one)
	}
	targets[2].samples[0].latency = latency{P50: 0.02, P99: 0.1}
	const want = `
| 3,000 requests/s | CPU µs per request | in gateway or proxy | context switches | system calls | p50, ms | p99 | overloaded | fallbacks, % | × baseline |
|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|
| twemproxy and three Redis | 100 | 50.0 | 3.50 | 17.0 | 0.200 | 1.00 | - | - | - |
| rlserver gateway, one limit | 200 | 50.0 | 3.50 | 17.0 | 0.200 | 1.00 | - | - | 0.67 |
| baseline gateway, one limit | 300 | 50.0 | 3.50 | 17.0 | 20.0 | 100 | yes | 0.100 | - |

| × | 3,000 requests/s |
|---|---:|
| rlserver: CPU with one limit, over twemproxy | 2.00 |
| baseline: CPU with one limit, over twemproxy | 3.00 |
`
	if got := r.costTables(targets) + ratioTable(o.perSecond, targets); got != want {
		t.Errorf("got%swant%s", got, want)
	}
}

func TestSharedTable(t *testing.T) {
	var targets []*target
	for _, r := range gatewayRows() {
		s := sample{requests: 25_000, seconds: 5, cpu: 5, cost: cost{packets: 25_000, bytes: 2e6}, latency: latency{Denied: 10_000}}
		if strings.HasSuffix(r.label, prefetchSuffix) {
			s.cost, s.latency.Denied = cost{packets: 2000, bytes: 2e5}, 10_750
		}
		targets = append(targets, &target{row: r, samples: []sample{s}})
	}
	// A full bucket and five seconds at 2,500 per second are 15,000 units.
	const want = `
| rlserver at half the limit | 1.00 | - | - |
| rlserver at half the limit, PREFETCH | 0.080 | 0.10 | - |
| rlserver at twice the limit | 1.00 | - | 100.00 |
| rlserver at twice the limit, PREFETCH | 0.080 | 0.10 | 95.00 |
`
	if got := sharedTable(targets); !strings.HasSuffix(got, want) {
		t.Errorf("got%swant%s", got, want)
	}
}

func TestOnlyTheGatewaysRequestsCount(t *testing.T) {
	before := tally{"a": 100, "b": 200, "raft": 5}
	owner := tally{"a": 110, "b": 210, "c": 9, "d": 10, "subscriber": 900, "raft": 5000, "quiet": 0}
	other := tally{"subscriber": 900, "raft": 5000}
	if toOwner, toOther := fromGateways(owner, before, 5), fromGateways(other, before, 5); toOwner != 50 || toOther != 0 {
		t.Errorf("got %v for the owner and %v for another node", toOwner, toOther)
	}
}

func TestReceived(t *testing.T) {
	servertest.Need(t, "ss", "-V")
	p := serve(t, func([]string) string { return "+OK\r\n" })
	p.flags = []string{"--bus-addr", p.addr}
	conn, closeConn, err := dial(t.Context(), p.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer closeConn()
	request := appendCommand(nil, []string{"PING"})
	_, err = conn.Write(request)
	if err := errors.Join(err, expectReply(bufio.NewReader(conn), []string{"+OK"})); err != nil {
		t.Fatal(err)
	}
	got, err := readReceived(t.Context(), []*process{p})
	from := conn.LocalAddr().String()
	if want := []received{{tally{from: 1}, tally{from: int64(len(request))}}}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestParseSyscalls(t *testing.T) {
	for report, want := range map[string]float64{
		"a warning\n29;;raw_syscalls:sys_enter;1137798;100.00;;\n": 29,
		"<not counted>;;raw_syscalls:sys_enter;0;100.00;;\n":       0,
		"<not supported>;;raw_syscalls:sys_enter;0;100.00;;\n":     -1,
		"29;;raw_syscalls:sys_enter:u;1137798;100.00;;\n":          -1, // perf lacks the right to count in the kernel
	} {
		if got, err := parseSyscalls(report); (err != nil) != (want < 0) || err == nil && got != want {
			t.Errorf("%q: got %v, %v", report, got, err)
		}
	}
}

// script returns a shell script with this name, alone in its directory.
func script(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}

// The suite runs on a machine that cannot count system calls, with a baseline that refuses all policies.
func TestRatesSayWhatIsMissing(t *testing.T) {
	servertest.Need(t, "redis-server", "--version")
	if _, err := describeMachine(); err != nil {
		servertest.Missing(t, "a description of the machine: %v", err)
	}
	dir, err := servertest.BuildServer("../..")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(script(t, "perf", "exit 1"))+":"+os.Getenv("PATH"))
	old := script(t, "old", `exec redis-server --bind 127.0.0.1 --port "${2#*:}"`)
	var out strings.Builder
	err = run(t.Context(), []string{
		"rates", "--quick", "--rates", "1000", "--rows", "one node|ratelimit",
		"--rlserver", filepath.Join(dir, "rlserver"), "--baseline", old,
	}, &out, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`System calls are not counted`,
		`"envoyproxy/ratelimit and Redis, gRPC" is left out`,
		`"baseline one node" is left out`,
		`\| rlserver one node \| [1-9].* \| not counted \|`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("%s is missing in:\n%s", want, &out)
		}
	}
}
