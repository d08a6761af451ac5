package limit_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/limit"
)

// TestDocs runs the traces in docs/reference/algorithms.md. Each trace uses one key. A line `RL.ALLOW key
// limit window [burst] [ALGO name]` sets the spec, and every other line has a request and its
// expected reply. Time 0 is the start of a window.
func TestDocs(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/algorithms.md")
	if err != nil {
		t.Fatal(err)
	}
	traces, covered := 0, map[limit.Algorithm]bool{}
	for i, block := range strings.Split(string(page), "```trace\n") {
		if i == 0 {
			continue
		}
		lines, _, _ := strings.Cut(block, "```")
		tr := trace{t: t, key: key{tb: t}}
		for line := range strings.Lines(lines) {
			tr.line(line)
		}
		traces++
		covered[tr.spec.Algorithm] = true
	}
	if len(covered) != len(limit.AllAlgorithms()) {
		t.Errorf("%d traces cover the algorithms %v, want all", traces, covered)
	}
}

// furtherTraces show what docs/reference/algorithms.md says without an example. An empty line separates them.
const furtherTraces = `RL.ALLOW key 3 1s 2
at 0ms COST 2       -> 1 2 0 0 667
at 0ms              -> 0 2 0 334 667   # one unit refills in 333⅓ ms
at 333ms            -> 0 2 0 1 334
at 334ms            -> 1 2 0 0 666

RL.ALLOW key 5 1s 4 ALGO leaky-bucket
at 0ms              -> 1 4 3 0 200     # start now
at 0ms COST 2       -> 1 4 1 200 600   # start in 200 ms
at 50ms             -> 1 4 0 550 750
at 50ms             -> 0 4 0 150 750   # the queue is full

RL.ALLOW key 3 1s ALGO sliding-log
at 0ms              -> 1 3 2 0 1000
at 400ms COST 2     -> 1 3 0 0 1000
at 999ms            -> 0 3 0 1 401
at 1000ms           -> 1 3 0 0 1000    # the first unit has expired

RL.ALLOW key 100 60s ALGO sliding-window
at 30s COST 80      -> 1 100 20 0 90000
at 75s COST 30      -> 1 100 10 0 105000   # 30 + 80·45/60 = 90 used
at 75s COST 11      -> 0 100 10 750 105000

RL.ALLOW key 1 1s ALGO sliding-window
at 0ms              -> 1 1 0 0 2000
at 1999ms           -> 0 1 0 1 1

RL.ALLOW key 2 60s ALGO concurrency
at 0s ID a          -> 1 2 1 0 60000
at 1s ID b          -> 1 2 0 0 60000
at 2s ID c          -> 0 2 0 58000 59000
at 30s ID a         -> 1 2 0 0 60000   # renews the lease
at 31s ID b END     -> 1 2 1 0 59000

RL.ALLOW key 10 10s
at 0ms COST 7         -> 1 10 3 0 7000
at 0ms COST 5 PEEK    -> 0 10 3 2000 7000
at 0ms COST 5 ATMOST  -> 3 10 0 0 10000
at 2500ms RL.REFUND 4 -> 4 6           # refunded, remaining

RL.ALLOW key 10 10s
at 0s COST 4 ID a       -> 1 10 6 0 4000
at 1s COST 25 ID a END  -> 1 10 0 0 24000
at 1s                   -> 0 10 0 15000 24000

RL.ALLOW key 10 1s
at 0s               -> 1 10 9 0 100
at 0s PAUSE 30s     -> 0 10 0 30100 31000
at 0s PAUSE 30s     -> 0 10 0 30100 31000  # another worker reports the same
at 10s PAUSE 5s     -> 0 10 0 20100 21000
at 30s              -> 0 10 0 100 1000
at 30100ms          -> 1 10 0 0 1000

RL.ALLOW key 1000 24h
at 0s COST 100      -> 1 1000 900 0 8640000
at 0s PAUSE 1s      -> 0 1000 0 1000 8641000
at 1s               -> 1 1000 899 0 8726400

RL.ALLOW key 5 1s ALGO leaky-bucket
at 0s               -> 1 5 4 0 200
at 0s PAUSE 30s     -> 0 5 0 30000 30000
at 10s              -> 0 5 0 19200 20000
at 29500ms          -> 1 5 1 500 700       # start at 30 s
at 29500ms          -> 1 5 0 700 900

RL.ALLOW key 3 24h
at 0ms COST 3       -> 1 3 0 0 86400000
RL.ALLOW key 3 1s
at 100ms            -> 0 3 0 234 900
at 1s COST 3        -> 1 3 0 0 1000
`

func TestFurtherTraces(t *testing.T) {
	for lines := range strings.SplitSeq(furtherTraces, "\n\n") {
		tr := trace{t: t, key: key{tb: t}}
		for line := range strings.Lines(lines) {
			tr.line(line)
		}
	}
}

type trace struct {
	t    *testing.T
	key  key
	spec limit.Spec
}

func (tr *trace) line(line string) {
	call, _, _ := strings.Cut(line, "#")
	call, want, _ := strings.Cut(call, "->")
	words := strings.Fields(call)
	if words[0] == "RL.ALLOW" {
		tr.setSpec(words[2:])
		return
	}
	got := tr.request(tr.duration(words[1]), words[2:])
	if want := strings.Join(strings.Fields(want), " "); got != want {
		tr.t.Errorf("%s: got %s", strings.TrimSpace(line), got)
	}
}

// setSpec parses `limit window [burst] [ALGO name]` as the spec for the following requests.
func (tr *trace) setSpec(words []string) {
	algorithm, burst := limit.TokenBucket, int64(0)
	if n := len(words); words[n-2] == "ALGO" {
		var err error
		if algorithm, err = limit.ParseAlgorithm([]byte(words[n-1])); err != nil {
			tr.t.Fatal(err)
		}
		words = words[:n-2]
	}
	if len(words) == 3 {
		burst = tr.number(words[2])
	}
	tr.spec = mustSpec(tr.t, algorithm, tr.number(words[0]), tr.duration(words[1]), burst)
}

// request executes `[COST n] [ATMOST] [PEEK] [ID letter] [END]`, `PAUSE duration` or `RL.REFUND n` and returns the reply as text.
func (tr *trace) request(at int64, words []string) (reply string) {
	now := epoch - epoch%day + at
	req := limit.Request{Cost: 1}
	for i := 0; i < len(words); i++ {
		switch words[i] {
		case "ATMOST":
			req.AtMost = true
		case "PEEK":
			req.Peek = true
		case "END":
			req.End = true
		case "ID":
			i++
			req.ID = uint64(words[i][0])
		case "COST":
			i++
			req.Cost = tr.number(words[i])
		case "PAUSE":
			d := limit.Pause(tr.spec, tr.spec, &tr.key.bucket, now, tr.duration(words[i+1]))
			return fmt.Sprint(d.Allowed, d.Limit, d.Remaining, d.WaitMS, d.ResetMS)
		case "RL.REFUND":
			refunded, remaining := tr.key.refund(now, tr.number(words[i+1]))
			return fmt.Sprint(refunded, remaining)
		default:
			tr.t.Fatalf("unknown word %q", words[i])
		}
	}
	d := tr.key.call(tr.spec, now, req)
	return fmt.Sprint(d.Allowed, d.Limit, d.Remaining, d.WaitMS, d.ResetMS)
}

func (tr *trace) number(word string) int64 {
	n, err := strconv.ParseInt(word, 10, 64)
	if err != nil {
		tr.t.Fatal(err)
	}
	return n
}

func (tr *trace) duration(word string) int64 {
	d, err := time.ParseDuration(word)
	if err != nil {
		tr.t.Fatal(err)
	}
	return int64(d)
}
