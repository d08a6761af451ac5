// Package imports_test guards the imports of the module's packages.
package imports_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// root is the directory of the module.
const root = "../.."

// restriction limits which folders may import certain packages. A folder includes its subfolders.
type restriction struct {
	imports []string          // import paths; each includes its subpackages
	but     []string          // subpackages that are not restricted
	only    []string          // folders that may import them
	not     []string          // if set, the restriction holds only in these folders
	except  map[string]string // exempt files, with the reason
	tests   bool              // the restriction holds for _test.go files too
	why     string
}

func restrictions() []restriction {
	return []restriction{
		{
			imports: []string{module + "/client"},
			only:    []string{"client", "scripts"},
			why:     "a server must not link the client",
		},
		{
			imports: []string{module + "/resp"},
			only:    []string{"resp", "commands", "node", ".", "scripts", "tests"},
			why:     "what the entrances share must not depend on a protocol",
		},
		{
			imports: []string{module + "/raftfsm", module + "/cluster"},
			but:     []string{module + "/cluster/fitness", module + "/cluster/discovery"},
			not:     []string{"ops", "cmd/rlserver/cli/replay", "proxy", "commands", "admin"},
			why:     "it declares the interfaces that it needs, so that it works without a cluster",
		},
		{
			imports: []string{module + "/state", module + "/snapshot"},
			but:     []string{module + "/state/account", module + "/snapshot/backup"},
			not:     []string{"ops", "proxy", "admin"},
			why:     "it reaches buckets only through the decision engine",
		},
		{
			imports: []string{module + "/internal"},
			but:     []string{module + "/internal/testing/servertest"},
			not:     []string{"tests/upgrade"},
			tests:   true,
			why:     "it stands for a program outside this module",
		},
		{
			imports: []string{"time", "sync", "os", "net", "io", "syscall", "log", "context", "runtime", "math/rand", "crypto"},
			not:     []string{"limit", "state/account"},
			why:     "a decision is a pure function: its time is an argument, its caller holds the lock, and it does no I/O",
		},
		{
			imports: []string{"github.com", "golang.org"},
			not:     []string{"limit"},
			why:     "it is pure arithmetic and imports the standard library alone",
		},
		{
			imports: []string{"os", "net", "syscall"},
			but:     []string{"net/netip"},
			not:     []string{"policy", "resp", "commands", "cluster/lease", "decide"},
			only:    []string{"resp/server"},
			why:     "it does no I/O, so that tests and fuzzers need no sockets; resp/server and node do the I/O",
		},
		{
			imports: []string{"github.com/tidwall/redcon"},
			only:    []string{"resp", ".", "tests/embedded", "tests/transports"},
			tests:   true,
			why:     "resp writes replies with it and the root package offers a handler; its parser has no bounds, so no listener of ours uses it",
		},
		{
			imports: []string{"github.com/redis/rueidis"},
			not:     []string{"cmd/rlserver"},
			why:     "it would be a fifth of the server's binary",
		},
		{
			imports: []string{"net/http"},
			not:     []string{"ops"},
			why:     "every entrance calls it, so it must not depend on a protocol",
		},
		{
			imports: []string{"github.com/tidwall/btree"},
			only:    []string{"state", "policy"},
			why:     "only state stores buckets, and only policy stores policies",
		},
		{
			imports: []string{"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb", "go.etcd.io/bbolt"},
			only:    []string{"raftfsm"},
			except:  map[string]string{"tests/faults/damaged_state_test.go": "it damages the Raft log of a stopped node"},
			tests:   true,
			why:     "only raftfsm proposes and applies Raft log entries",
		},
		{
			imports: []string{"github.com/prometheus"},
			only:    []string{"cmd/rlserver", "admin", "scripts", "client/prommetrics"},
			why:     "packages report through structs of funcs and counters; the command turns them into metrics",
		},
		{
			imports: []string{"unsafe"},
			except: map[string]string{
				"internal/testing/faultinject/faultinject.go": "package time cannot shift a wall reading and keep the monotonic one",
				"internal/base/address/bytes.go":              "package netip parses only strings, and a copy would allocate in each RL.CHECK with an address",
				"resp/server/reschedule.go":                   "runtime.Gosched moves an event loop between threads, which delays replies beside a busy process",
				"scripts/bench/sockets_linux.go":              "the scheduler's timers and threads would add to the measured latency",
				"state/slab.go":                               "entries and keys in memory without pointers need fewer bytes, and the garbage collector skips them",
				"state/preload.go":                            "preloading 16 buckets halves the time of pipelined decisions; the addresses are never dereferenced",
			},
			why: "the compiler cannot check unsafe code; list the file here with the benefit",
		},
		{
			imports: []string{
				"testing", "pgregory.net/rapid", "github.com/google/go-cmp", "go.uber.org/goleak",
				"github.com/cockroachdb/datadriven", "github.com/rogpeppe/go-internal", "github.com/anishathalye/porcupine",
				"github.com/hanwen/go-fuse",
			},
			only: []string{"scripts", "tests", "internal/testing"},
			why:  "a test library does not belong in the product; helpers for tests live in _test.go files",
		},
	}
}

func TestImports(t *testing.T) {
	files, err := goFiles(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	if len(files) < 10 {
		t.Fatalf("only %d Go files found: is this the root of the module?", len(files))
	}
	text, err := os.ReadFile("layers.txt")
	if err != nil {
		t.Fatal(err)
	}
	all, err := parseLayers(string(text))
	if err != nil {
		t.Fatal("layers.txt:", err)
	}
	for _, violation := range check(files, all, restrictions()) {
		t.Error(violation)
	}
	for _, r := range restrictions() {
		for name := range r.except {
			if !imports(files, name, r.imports) {
				t.Errorf("%s is an exception that is not needed: take it out of the table", name)
			}
		}
	}
}

// TestLibrariesLinkOnlyWhatTheyNeed also covers imports through other modules, which TestImports does not see.
func TestLibrariesLinkOnlyWhatTheyNeed(t *testing.T) {
	const grpc, envoy, prometheus, otel = "google.golang.org/grpc", "github.com/envoyproxy", "github.com/prometheus", "go.opentelemetry.io"
	for library, unwanted := range map[string][]string{
		"./cmd/rlserver":       {"github.com/redis/rueidis", module + "/internal/testing"},
		".":                    {grpc, envoy, otel},
		"./client":             {grpc, envoy, prometheus, otel},
		"./client/httplimit":   {grpc, envoy, prometheus, otel},
		"./client/grpclimit":   {envoy, prometheus, otel},
		"./client/prommetrics": {grpc, envoy, otel},
		"./client/otelmetrics": {grpc, envoy, prometheus},
	} {
		out, err := exec.CommandContext(t.Context(), "go", "-C", root, "list", "-deps", library).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		for name := range strings.FieldsSeq(string(out)) {
			if belowAny(name, unwanted) {
				t.Errorf("a program that imports %s links %s", library, name)
			}
		}
	}
}
