//go:build repeat

package faults_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"testing/cryptotest"
)

// These tests need the runtime that scripts/repeat writes. make soak, make repeat and make repeat-check build them with it.

// repeatSeed is the variable from which that runtime takes its seed.
const repeatSeed = "REPEAT_SEED"

// TestRepeatableFaults is TestRandomFaults with a process for each seed, in which the seed decides everything.
func TestRepeatableFaults(t *testing.T) {
	forEachSeed(t, func(t *testing.T, seed uint64, sum *results) {
		t.Helper()
		course, counted := runAlone(t, seed)
		sum.add(counted)
		if t.Failed() {
			fmt.Printf("seed %d FAILS after %s. To repeat it, run: make repeat SEED=%d\n", seed, course, seed)
		} else {
			fmt.Printf("seed %d passes after %s\n", seed, course)
		}
	})
}

// TestSeedRepeats profiles its second run, which gives that other addresses and interrupts it at other moments.
func TestSeedRepeats(t *testing.T) {
	describe := func(flags ...string) string {
		course, counted := runAlone(t, numberIn(t, soakSeed, "1"), flags...)
		return fmt.Sprint(course, "\n", counted)
	}
	first, second := describe(), describe("-test.cpuprofile="+filepath.Join(t.TempDir(), "profile"))
	if first != second {
		t.Errorf("the first run ends after %s\nand the second after %s", first, second)
	}
}

// runAlone runs a seed in a process of its own. It returns the runtime's description of the run, and its results.
func runAlone(t *testing.T, seed uint64, flags ...string) (course string, counted *results) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, append(flags, "-test.run=^TestOneSeed$", "-test.timeout=20m")...)
	cmd.Env = append(os.Environ(), fmt.Sprint(repeatSeed, "=", seed), "GOMAXPROCS=1", "GOGC=off", "TMPDIR="+t.TempDir())
	output, err := cmd.CombinedOutput()
	// A node recovers from the panic of a command, so the cause may be deep in its log.
	if broken := regexp.MustCompile(`broken invariant: .{0,300}`).Find(output); broken != nil {
		t.Errorf("%s", broken)
	}
	if err != nil {
		t.Errorf("%v:\n%s", err, output)
	}
	counted = newResults()
	report := regexp.MustCompile(`(?m)^repeat: (.*)\nresults: (.*)$`).FindSubmatch(output)
	if report == nil {
		t.Error("the run has no hash: it has panicked, or was built without the overlay")
		return "a panic", counted
	}
	if err := json.Unmarshal(report[2], counted); err != nil {
		t.Error(err)
	}
	return string(report[1]), counted
}

// TestOneSeed is the process that runAlone starts.
func TestOneSeed(t *testing.T) {
	seed, counted := numberIn(t, repeatSeed, ""), newResults()
	defer func() {
		text, err := json.Marshal(counted)
		if err != nil {
			t.Error(err)
		}
		fmt.Printf("results: %s\n", text)
	}()
	cryptotest.SetGlobalRandom(t, seed)
	simulateSeed(t, seed, counted)
}

// add adds the results of one seed.
func (r *results) add(other *results) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for kind, drawn := range other.Drawn {
		r.Drawn[kind] += drawn
		r.Accepted[kind] += other.Accepted[kind]
	}
	for rule, needed := range other.Needed {
		r.Needed[rule] += needed
	}
	r.Readings += other.Readings
	r.Exact += other.Exact
}
