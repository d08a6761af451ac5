package main

import (
	"encoding/binary"
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestParseStat(t *testing.T) {
	// The part of /proc/PID/stat after the name; utime is 1200 and stime is 34.
	const rest = " S 1 2 3 4 5 6 7 8 9 10 1200 34 500 600 20 0 8 0 12345"
	for _, tt := range []struct {
		name, stat string
		want       uint64
		bad        bool
	}{
		{name: "plain", stat: "123 (redis-server)" + rest, want: 1234},
		{name: "blanks and parentheses in the name", stat: "123 (a) b (c 1 2 3) R)" + rest, want: 1234},
		{name: "no name", stat: "123 redis-server" + rest, bad: true},
		{name: "cut off", stat: "123 (redis-server) S 1 2 3 4 5 6 7 8 9 10 1200", bad: true},
		{name: "no number", stat: "123 (x)" + strings.Replace(rest, "34", "x", 1), bad: true},
		{name: "empty", bad: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := parseStat(tt.stat)
			if got != tt.want || (err != nil) != tt.bad {
				t.Errorf("got %d, %v", got, err)
			}
		})
	}
}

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

func TestParseTicks(t *testing.T) {
	vector := func(words ...uint64) []byte {
		var b []byte
		for _, w := range words {
			if strconv.IntSize == 32 {
				b = binary.NativeEndian.AppendUint32(b, uint32(w))
			} else {
				b = binary.NativeEndian.AppendUint64(b, w)
			}
		}
		return b
	}
	// The first 17 is a value, and must not be mistaken for the type AT_CLKTCK.
	if got, err := parseTicks(vector(6, 17, 17, 250, 0, 0)); got != 250 || err != nil {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range [][]byte{nil, vector(6, 4096, 0, 0), vector(17), vector(17, 0)} {
		if got, err := parseTicks(bad); err == nil {
			t.Errorf("%v: got %v", bad, got)
		}
	}
}

func TestThisProcess(t *testing.T) {
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		t.Skip("no /proc")
	}
	this := &process{pid: os.Getpid()}
	once, err := cpuSeconds(this)
	if err != nil {
		t.Error(err)
	}
	if twice, err := cpuSeconds(this, this); twice < 2*once || err != nil {
		t.Errorf("%v s counted once, %v s counted twice, %v", once, twice, err)
	}
	if size, err := residentBytes(os.Getpid()); size < 1<<20 || err != nil {
		t.Errorf("%d bytes, %v", size, err)
	}
	if hz, err := ticksPerSecond(); hz < 1 || err != nil {
		t.Errorf("%v ticks a second, %v", hz, err)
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
