package denylog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

const minute = int64(time.Minute)

// describe formats runs as "policy first-last count", with times in minutes.
func describe(runs []Run) string {
	var all []string
	for _, r := range Merge(runs) {
		all = append(all, fmt.Sprintf("%s %d-%d %d", r.Policy, r.First/minute, r.Last/minute, r.Count))
	}
	return strings.Join(all, ", ")
}

func TestRuns(t *testing.T) {
	for _, c := range []struct {
		name, denials string // each is a policy's letter and a minute
		now           int64
		want          string
	}{
		{"a pause ends a run", "a0 a5 b6 a10 a16", 16, "a 16-16 1, a 0-10 3, b 6-6 1"},
		{"the clock steps back", "a9 a7 a1", 9, "a 7-9 2, a 1-1 1"},
		{"a day after its end", "a0 b0 b1", 1441, "b 0-1 2"},
		{
			"the closest runs join", "b0 a10 a30 a37 a50 a60 a70 a80 a90", 90,
			"a 90-90 1, a 80-80 1, a 70-70 1, a 60-60 1, a 50-50 1, a 30-37 2, a 10-10 1, b 0-0 1",
		},
		{
			"too many policies", "a0 b1 c2 d3 e3 f3 g3 h3 a4 i5", 5,
			"i 5-5 1, a 0-4 2, d 3-3 1, e 3-3 1, f 3-3 1, g 3-3 1, h 3-3 1, c 2-2 1",
		},
		{"expired runs go first", "b0 c0 d0 e0 f0 g0 a100 a200 a1500", 1500, "a 1500-1500 1, a 200-200 1, a 100-100 1"},
	} {
		var log Log
		for denial := range strings.FieldsSeq(c.denials) {
			at, _ := strconv.ParseInt(denial[1:], 10, 64)
			log.Add(Caller{ID: 1}, Cause{Policy: denial[:1]}, at*minute)
		}
		if got := describe(log.Find([]ID{1, 2}, c.now*minute)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// count returns the denials of the first n IDs.
func count(log *Log, n ID) (sum int64) {
	for id := range n {
		for _, r := range log.Find([]ID{id}, 0) {
			sum += r.Count
		}
	}
	return sum
}

func TestStrangersDisplaceOnlyStrangers(t *testing.T) {
	var log Log
	var next ID
	deny := func() {
		log.Add(Caller{ID: next, Known: next < maxKnown}, Cause{Policy: "api"}, 0)
		next++
	}
	for range 3 * maxKnown {
		deny()
	}
	if allocs := testing.AllocsPerRun(1000, deny); allocs != 0 {
		t.Errorf("%v allocations for a new stranger in a full log", allocs)
	}
	if known, all := count(&log, maxKnown), count(&log, next); known != maxKnown || all != maxKnown+maxStrangers {
		t.Errorf("%d known callers and %d in all are left", known, all)
	}

	log.Add(Caller{ID: 0, Known: true}, Cause{Policy: "api"}, 0)
	log.Add(Caller{ID: next * shards, Known: true}, Cause{Policy: "api"}, 0)
	if count(&log, 1) != 2 || log.Find([]ID{shards}, 0) != nil {
		t.Error("a new client must displace the one whose last denial is oldest")
	}
}

func TestTakeMovesEachDenialOnce(t *testing.T) {
	var gateway, member Log
	var senders sync.WaitGroup
	for range 2 {
		senders.Go(func() {
			for id := range ID(maxKnown) {
				gateway.Add(Caller{ID: id, Known: true}, Cause{Policy: "api"}, 0)
			}
		})
	}
	move := func() {
		for data := gateway.Take(); len(data) > 0; data = gateway.Take() {
			if err := member.Put(data); err != nil || len(data) > 130<<10 {
				t.Errorf("%d bytes: %v", len(data), err)
			}
		}
	}
	move()
	senders.Wait()
	move()
	if left, moved := count(&gateway, maxKnown), count(&member, maxKnown); left != 0 || moved != 2*maxKnown {
		t.Errorf("%d denials are left and %d have moved", left, moved)
	}
}

const (
	idBytes   = "\x07\x00\x00\x00\x00\x00\x00\x00"
	runsBytes = "\x01\x03api\x01\x04\x09\x02"
)

// Released nodes must keep understanding these bytes.
func TestMessages(t *testing.T) {
	var log Log
	for _, at := range []int64{4, 9} {
		log.Add(Caller{ID: 7, Known: true}, Cause{Policy: "api", Fallback: true}, at)
	}
	question := Question([]ID{7})
	answer, err := log.Answer(question, 9)
	runs, bad := ReadAnswer(answer)
	if string(question) != "\x01"+idBytes || string(answer) != runsBytes || !slices.Equal(runs, log.Find([]ID{7}, 9)) {
		t.Errorf("question %q, answer %q, runs %v, errors %v and %v", question, answer, runs, err, bad)
	}
	if got := string(log.Take()); got != idBytes+"\x01"+runsBytes {
		t.Errorf("Take returns %q", got)
	}
	if _, err := ReadAnswer(nil); err == nil {
		t.Error("no answer must differ from one without runs")
	}
}

func FuzzMessages(f *testing.F) {
	f.Add([]byte(idBytes + "\x01" + runsBytes))
	f.Fuzz(func(t *testing.T, data []byte) {
		var log Log
		_ = log.Put(data)
		_, _ = log.Answer(data, 0)
		_, _ = ReadAnswer(data)
		if runs := log.Find([]ID{7}, 0); len(runs) > 2*maxRuns {
			t.Errorf("%d runs", len(runs))
		}
	})
}
