package main

import (
	"io"
	"strings"
	"testing"
)

func TestOptions(t *testing.T) {
	for _, tt := range []struct {
		args, suites, out string
		rounds, keys      int // keys is for the first suite
	}{
		{"", "home existing new steady full cluster rates node gateways setup", "", 5, 1_000_000},
		{"--rounds 3 large disk --redis r", "large disk", "", 3, 10_000_000},
		{"new --keys 5000", "new", "-", 5, 5000},
		{"new --baseline old", "new", "-", 5, 2_000_000},
		{"rates --rlserver built", "rates", "-", 5, 10_000},
		{"gateways --rates 3000", "gateways", "-", 5, 10_000},
		{"rates --duration 1s", "rates", "-", 5, 10_000},
		{"rates --ratelimit theirs", "rates", "", 5, 10_000},
		{"new --quick", "new", "-", 1, 100_000},
		{"new --quick --rounds 2 --out x.md", "new", "x.md", 2, 100_000},
	} {
		o, err := parseOptions(strings.Fields(tt.args), io.Discard)
		if err != nil {
			t.Fatalf("%s: %v", tt.args, err)
		}
		var names []string
		for _, s := range o.suites {
			names = append(names, s.name)
		}
		if strings.Join(names, " ") != tt.suites || o.out != tt.out || o.rounds != tt.rounds || o.keysFor(o.suites[0]) != tt.keys {
			t.Errorf("%s: got %v, output %q, %d rounds, %d keys", tt.args, names, o.out, o.rounds, o.keysFor(o.suites[0]))
		}
	}
}

func TestOptionsRefused(t *testing.T) {
	for args, want := range map[string]string{
		"--rounds 0":          "--rounds",
		"--rows (":            "-rows",
		"--pipelines 1,x":     "from 1 to 1000",
		"--rates 3000,5":      "from 100 to 100000",
		"--duration 2m":       "from 100ms to 1m, got 2m0s",
		"exsting":             `"exsting"; choose from home, existing, new`,
		"--keys 0 --rounds 0": "--rounds", // the second error is reported too
	} {
		_, err := parseOptions(strings.Fields(args), io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", args, err, want)
		}
	}
}

// The table pairs each row with its reference and its baseline, and the mean shows a costly round
// that the median hides.
func TestResults(t *testing.T) {
	o, err := parseOptions([]string{"--baseline", "old", "--rows", "Redis INCR$|ALLOW"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	cpu := map[software][]float64{redis: {1, 2, 1}, rlserver: {2, 2, 8}, baseline: {4, 4, 4}}
	var targets []*target
	for _, r := range o.selectRows(existingRows()) {
		one := &target{row: r}
		for _, seconds := range cpu[r.software] {
			one.samples = append(one.samples, sample{requests: 1e6, seconds: 2, cpu: seconds})
		}
		targets = append(targets, one)
	}
	const want = `
| title | requests/s | CPU s per million | × INCR | × baseline |
|---|---:|---:|---:|---:|
| Redis INCR | 500,000 | 1.00 (mean 1.33) | - | - |
| rlserver RL.ALLOW | 500,000 | 2.00 (mean 4.00) | 2.00 (1.00 to 8.00) | 0.50 (0.50 to 2.00) |
| baseline RL.ALLOW | 500,000 | 4.00 | 4.00 (2.00 to 4.00) | - |
`
	if got := results("title", targets, over(targets, redis, "INCR"), over(targets, redis, "INCREX")); got != want {
		t.Errorf("got%swant%s", got, want)
	}
}
