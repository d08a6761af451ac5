package ledger

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlserver/rlserver/internal/base/calendar"
	"github.com/rlserver/rlserver/internal/base/wire"
	"github.com/rlserver/rlserver/limit"
)

const (
	hour = int64(time.Hour)
	day  = 24 * hour
)

// start is on January 10 at noon, and half a day before the end of a window of 7 days.
var start = time.Date(2024, time.January, 10, 12, 0, 0, 0, time.UTC).UnixNano()

func fixed(name, bucket string, units, overage, window int64) Policy {
	spec := limit.Spec{Algorithm: limit.FixedWindow, Limit: units, Burst: units + overage, Window: window}
	return Policy{Name: name, Bucket: bucket, Spec: spec}
}

func monthly(name, bucket string, units, overage int64, zone string) Policy {
	p := fixed(name, bucket, units, overage, calendar.Months(1).Length)
	p.Spec.Calendar, _ = calendar.New(calendar.Months(1), "", zone)
	p.TakesAnchors = true
	return p
}

func set(p Policy) Change       { return Change{Edit: SetPolicy, Policy: p} }
func choose(name string) Change { return Change{Edit: Select, Policy: Policy{Name: name}} }
func anchor(text string) Change { return Change{Edit: SetAnchor, Anchor: text} }

// world has the first policies of a quota, and the two changes that it can get.
type world struct{ first, changes []Change }

func worlds() map[string]world {
	week, month := set(fixed("p", "p", 100, 50, 7*day)), set(monthly("p", "p", 100, 50, ""))
	plans := []Change{set(monthly("low", "p", 10, 0, "")), set(monthly("high", "p", 500, 9, "")), set(monthly("apart", "b", 100, 0, "")), month, choose("p")}
	soon := anchor("2023-01-11")
	return map[string]world{
		"longer, then an hour":   {[]Change{week}, []Change{set(fixed("p", "p", 100, 50, 30*day)), set(fixed("p", "p", 9, 0, hour))}},
		"shorter, then longer":   {[]Change{month}, []Change{set(fixed("p", "p", 100, 0, day)), set(fixed("p", "p", 100, 0, 30*day))}},
		"two anchors":            {[]Change{month}, []Change{anchor("2023-01-15"), soon}},
		"a later anchor":         {[]Change{month, soon}, []Change{anchor("2023-01-20"), anchor("2023-01-12")}},
		"an anchor and a zone":   {[]Change{month}, []Change{soon, set(monthly("p", "p", 100, 50, "America/New_York"))}},
		"an anchor and a bucket": {[]Change{month}, []Change{soon, set(monthly("p", "b", 100, 50, ""))}},
		"up and down":            {append(slices.Clone(plans), soon), []Change{choose("high"), choose("low")}},
		"another plan's bucket":  {append(slices.Clone(plans), soon), []Change{choose("apart"), set(monthly("p", "p", 120, 0, ""))}},
	}
}

var events = []string{
	"charge", "refund", "reserve", "settle", "unpaid", "pay", "lagging", "grant", "reset", "restore", "date",
	"change", "undo-first", "undo-second", "takeover", "takeover-with-copy", "takeover-with-old-copy", "return", "fold",
}

// fact is an event as the oracle sees it. It knows nothing of lines, owners or copies.
type fact struct {
	kind    Kind
	at, of  int64
	version uint64
	units   int64
}

type history struct {
	world
	Entry

	now      int64
	own, old *Ledger   // old is what the replica had before the last event
	awaited  []*Ledger // of failed owners
	facts    []fact
	made     []int // the places of the changes in the timeline
	backup   Bill
	reserved *fact
	unpaid   *fact
	folded   int64
	skip     bool
}

func (w world) begin() *history {
	h := &history{world: w, now: start, own: new(Ledger)}
	h.Entry = Entry{Timeline: slices.Clone(w.first), Owner: 1, Policy: "p"}
	h.count(h.now, 110)
	h.backup = h.own.Read(h.Timeline, "p", h.now)
	h.old = h.own.Clone()
	return h
}

func (h *history) count(at, units int64) *fact {
	h.own.Count(&h.Entry, at, units)
	h.facts = append(h.facts, fact{Units, at, at, h.Version, units})
	return &h.facts[len(h.facts)-1]
}

func (h *history) change(c Change) {
	h.Version++
	c.Version, c.At = h.Version, h.now
	h.Timeline = append(h.Timeline, c)
}

func (h *history) isUndone(i int) bool { return i >= len(h.made) || h.Timeline[h.made[i]].Undone }

// do reports whether the event is possible.
func (h *history) do(event string) bool {
	h.now += 1000
	before, units := h.own.Clone(), int64(len(h.facts)%7+1)
	switch event {
	case "charge":
		h.count(h.now, 30+units)
	case "refund":
		if bucket := h.Timeline.states().known(h.Version).policy("p").Bucket; h.own.Read(h.Timeline, bucket, h.now).Used < units {
			return false
		}
		h.count(h.now, -units)
	case "reserve":
		h.reserved = new(*h.count(h.now, 40))
	case "settle":
		if h.reserved == nil {
			return false
		}
		r, cost := *h.reserved, 15*(units%4)
		if h.reserved = nil; cost > r.units {
			r.at, r.of, r.version = h.now, h.now, h.Version
		}
		e := h.Entry
		e.Version = r.version
		h.own.Settle(&e, r.at, r.units, cost, h.now)
		r.units = cost - r.units
		h.facts = append(h.facts, r)
	case "unpaid":
		h.unpaid = &fact{Units, h.now, h.now, h.Version, 20 + units}
	case "pay":
		if h.unpaid == nil {
			return false
		}
		e := h.Entry
		e.Version = h.unpaid.version
		h.own.Count(&e, h.unpaid.at, h.unpaid.units)
		h.facts, h.unpaid = append(h.facts, *h.unpaid), nil
	case "lagging":
		if h.Version == 0 {
			return false
		}
		h.Version--
		h.count(h.now, units)
		h.Version++
	case "grant":
		h.change(Change{Edit: SetGrant, Granted: units})
	case "reset":
		h.own.Reset(&h.Entry, h.now)
		h.facts = append(h.facts, fact{Reset, h.now, h.now, h.Version, 0})
	case "restore":
		e := h.Entry
		e.Version = 0
		h.own.Restore(&e, start, &h.backup, h.now)
		h.facts = append(h.facts, fact{Restore, h.now, start, 0, h.backup.Used})
	case "date":
		h.now += 15 * hour
	case "change":
		if len(h.made) == len(h.changes) {
			return false
		}
		h.made = append(h.made, len(h.Timeline))
		h.change(h.changes[len(h.made)-1])
	case "undo-first", "undo-second":
		i := map[string]int{"undo-second": 1}[event]
		if h.isUndone(i) || h.Timeline[h.made[i]].At < h.folded {
			return false
		}
		h.Version++
		h.Timeline[h.made[i]].Undone = true
	case "takeover", "takeover-with-copy", "takeover-with-old-copy":
		h.awaited = append(h.awaited, h.own)
		h.own = map[string]*Ledger{"takeover": {}, "takeover-with-copy": before.Clone(), "takeover-with-old-copy": h.old}[event]
		h.Owner, h.OwnerSince, before = h.Owner+1, h.now, h.own.Clone()
	case "return":
		if len(h.awaited) == 0 {
			return false
		}
		h.own.Merge(h.awaited[0])
		h.awaited = h.awaited[1:]
	case "fold":
		if len(h.awaited) > 0 || h.reserved != nil || h.unpaid != nil {
			return false
		}
		h.own.Fold(h.Timeline, h.now, h.now)
		h.folded = h.now
	}
	h.old = before
	return true
}

// want replays all facts and the changes that were not undone, in the order of their times, on plain counters.
func (h *history) want(bucket string) (windows []Bill) {
	all := h.Timeline.states()
	type step struct {
		at int64
		do func()
	}
	var steps []step
	now := &all[0]
	_, end := now.windows().WindowAt(start)
	windows = []Bill{{Window: Window{End: end}}}
	last := func() *Bill { return &windows[len(windows)-1] }
	usePlan := func() {
		if p := now.policy("p"); p.Bucket == bucket {
			b := last()
			b.Former.Covered = min(b.Used, max(b.Former.Covered, b.Plan.Limit))
			b.Plan.Name, b.Plan.Limit = p.Name, p.Spec.Limit
		}
	}
	usePlan()
	for _, c := range h.Timeline {
		if c.At > 0 && !c.Undone {
			steps = append(steps, step{c.At, func() {
				now = all.known(c.Version)
				_, next := now.windows().WindowAt(c.At)
				last().End = min(last().End, next)
				if usePlan(); c.Edit == SetGrant {
					last().Plan.Granted = map[bool]int64{true: c.Granted}[now.grantedIn == bucket]
				}
			}})
		}
	}
	for _, f := range h.facts {
		steps = append(steps, step{f.at, func() {
			if all.known(f.version).policy("p").Bucket != bucket {
				return
			}
			b := &windows[slices.IndexFunc(windows, func(b Bill) bool { return f.of < b.End })]
			switch f.kind {
			case Units:
				b.Used += f.units
			case Reset:
				b.Used = 0
			default:
				b.Used = max(b.Used, f.units)
			}
			h.skip = h.skip || b.Used < 0 // a store refunds only what is used
			b.Former.Covered = min(b.Former.Covered, b.Used)
		}})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return int(a.at - b.at) })
	for _, s := range append(steps, step{h.now, func() {}}) {
		for s.at >= last().End {
			_, end := now.windows().WindowAt(last().End)
			next := Bill{Window: Window{last().End, end}, Plan: last().Plan}
			next.Plan.Granted = 0
			windows = append(windows, next)
		}
		s.do()
	}
	return windows
}

// check lets all copies return, and compares every window with the oracle.
func (h *history) check() error {
	merged := h.own.Clone()
	for _, failed := range h.awaited {
		merged.Merge(failed)
	}
	reverse := new(Ledger)
	for _, other := range slices.Backward(slices.Concat(h.awaited, []*Ledger{h.own}, h.awaited, []*Ledger{h.own})) {
		reverse.Merge(other)
	}
	r := wire.NewReader(merged.Append(nil))
	if decoded := Decode(&r); r.End() != nil || !bytes.Equal(decoded.Append(nil), reverse.Append(nil)) {
		return fmt.Errorf("merged as %+v and as %+v: %v", merged, reverse, r.Err())
	}
	all := h.Timeline.states()
	if all[len(all)-1].windows().Window < day {
		return nil // it is no quota now
	}
	if slices.ContainsFunc(all, func(s state) bool { return s.windows().Window < day }) {
		return nil
	}
	for _, bucket := range []string{"p", "b"} {
		h.skip = false
		for _, want := range h.want(bucket) {
			got := merged.Read(h.Timeline, bucket, want.End-1)
			same := got.End == want.End && got.Used == want.Used && got.Over() == want.Over()
			if !h.skip && !same {
				return fmt.Errorf("bucket %s has %+v, want %+v", bucket, got, want)
			}
		}
	}
	return nil
}

func (w world) run(t *testing.T, sequence []string) (possible bool) {
	t.Helper()
	h := w.begin()
	for _, event := range sequence {
		if !h.do(event) {
			return false
		}
	}
	if err := h.check(); err != nil {
		t.Fatalf("%s: %v", strings.Join(sequence, " "), err)
	}
	return true
}

func TestEveryShortHistory(t *testing.T) {
	for name, w := range worlds() {
		t.Run(name, func(t *testing.T) {
			runs := 0
			var extend func(sequence []string)
			extend = func(sequence []string) {
				if !w.run(t, sequence) {
					return
				}
				for runs++; len(sequence) < 4; {
					for _, event := range events {
						extend(append(sequence, event))
					}
					break
				}
			}
			extend(nil)
			t.Log(runs, "histories")
		})
	}
}

func TestLongHistories(t *testing.T) {
	for name, w := range worlds() {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(2000) {
				random, h := rand.New(rand.NewPCG(seed, 0)), w.begin()
				var sequence []string
				for length := 5 + random.IntN(20); len(sequence) < length; {
					if event := events[random.IntN(len(events))]; h.do(event) {
						sequence = append(sequence, event)
					}
				}
				w.run(t, sequence)
			}
		})
	}
}

func TestLinesAreBounded(t *testing.T) {
	h := worlds()["two anchors"].begin()
	for range 1000 {
		h.do("reset")
		h.do("charge")
		if h.own.Fold(h.Timeline, 0, h.now); len(h.own.Lines) > MaxLines+2 {
			t.Fatalf("%d lines", len(h.own.Lines))
		}
	}
	if err := h.check(); err != nil {
		t.Error(err)
	}
}

func TestMonthStaysReadableForAWeek(t *testing.T) {
	h := worlds()["shorter, then longer"].begin()
	h.do("change")
	end := start + 12*hour
	for h.now = end + hour; h.now < end+9*day; h.now += day {
		h.own.Fold(h.Timeline, h.now, h.now)
		ended := h.own.Ended(h.Timeline, "p", h.now)
		if held := len(ended) == 1 && ended[0].End == end && ended[0].Used == 110; held != (h.now < end+7*day) {
			t.Errorf("after %d hours: %+v", (h.now-end)/hour, ended)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(worlds()["two anchors"].begin().own.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := wire.NewReader(b)
		if l := Decode(&r); r.End() == nil {
			again := wire.NewReader(l.Append(nil))
			if !reflect.DeepEqual(Decode(&again), l) {
				t.Errorf("%x changes", b)
			}
		}
	})
}
