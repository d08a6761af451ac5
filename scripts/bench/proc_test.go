package main

import (
	"os"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
)

func TestParseResident(t *testing.T) {
	got, err := parseBytes("Name:\tVmRSS:\nVmHWM:\t  999 kB\nVmRSS:\t  1024 kB\nThreads:\t1\n", "VmRSS")
	if got != 1<<20 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
	for _, bad := range []string{"", "VmHWM:\t 1 kB\n", "VmRSS:\t x kB\n"} {
		if got, err := parseBytes(bad, "VmRSS"); err == nil {
			t.Errorf("%q: got %d", bad, got)
		}
	}
}

func TestThisProcess(t *testing.T) {
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		servertest.Missing(t, "/proc: %v", err)
	}
	this := &process{pid: os.Getpid()}
	once, err := cpuSeconds(this)
	if once <= 0 || err != nil {
		t.Errorf("%v s, %v", once, err)
	}
	if twice, err := cpuSeconds(this, this); twice < 2*once || err != nil {
		t.Errorf("%v s counted once, %v s counted twice, %v", once, twice, err)
	}
	if size, err := residentBytes(os.Getpid()); size < 1<<20 || err != nil {
		t.Errorf("%d bytes, %v", size, err)
	}
}

func TestSwitchesOfAllThreads(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		servertest.Missing(t, "/proc: %v", err)
	}
	counts, err := readSwitches(&process{pid: os.Getpid()})
	if len(counts) < len(threads) || counts.since(nil) == 0 || err != nil {
		t.Errorf("%d threads: %v, %v", len(threads), counts, err)
	}
	if got := (tally{"old": 5, "new": 2}).since(tally{"old": 1, "ended": 100}); got != 6 {
		t.Errorf("got a growth of %v", got)
	}
}

func TestParseMachine(t *testing.T) {
	const info = "processor\t: 0\nmodel\t\t: 1\nmodel name\t: Some CPU: 9000\n\nprocessor\t: 1\nmodel name\t: Another\n"
	if got := parseCPU(info); got != "Some CPU: 9000" {
		t.Errorf("got %q", got)
	}
	if got := parseCPU("processor\t: 0\n"); !strings.HasSuffix(got, " processor") {
		t.Errorf("got %q", got)
	}
}
