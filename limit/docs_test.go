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
