package state

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// twins are two owners of one client's quota. Only wrong has mistakes and failures.
type twins struct {
	right, wrong *owner

	mistake  uint64 // the edit that is not undone yet, or 0
	moves    bool   // it has selected another bucket
	dated    bool   // the client has got its last billing date
	backups  [2][]Record
	awaited  []Record // nil unless the slot has no copy
	gaps     uint64
	reserved uint64 // the ID of a request in flight, or 0
	requests uint64
	slack    int64 // units that wrong may have more: those that a restore finds in another bucket
	moved    int64 // units that were charged to another bucket
}

func (w *twins) both(do func(o *owner)) {
	do(w.right)
	do(w.wrong)
}

func (w *twins) soon(seconds int64) string {
	return time.Unix(0, w.right.now+seconds*second).UTC().Format("2006-01-02T15:04:05")
}

func (w *twins) use(units int64, do func(o *owner)) {
	w.both(do)
	if w.moves {
		w.moved += units
	}
}

func (w *twins) makeMistake(kind int) {
	o := w.wrong
	record, _ := o.view.Records().Get("c")
	const spare = "; spare TIER spare WINDOW 1mo"
	w.moves, w.moved, w.reserved = kind < 2, 0, 0
	switch kind {
	case 0:
		w.mistake = o.record("spare", record.Anchor)
	case 1:
		w.mistake = o.apply(month + " BUCKET b" + spare)
	case 2:
		w.mistake = o.record("pro", "1999"+w.soon(2)[4:])
	case 3:
		w.mistake = o.apply("p WINDOW 1s" + spare)
	case 4:
		w.mistake = o.apply(month + " ZONE Asia/Tokyo" + spare)
	}
}

func (w *twins) undo() {
	if w.mistake != 0 && w.awaited == nil {
		w.wrong.undo(w.mistake)
		w.mistake, w.moves, w.reserved = 0, false, 0
	}
}

func (w *twins) giveCopyBack() {
	for _, r := range slices.Concat(w.awaited, w.awaited) {
		w.wrong.must(w.wrong.Merge(0, w.gaps-1, &r, w.wrong.now))
	}
	w.awaited = nil
	w.wrong.SetGaps(0, nil, w.wrong.now)
}

// steps returns what can happen. Those that the cluster refuses without a copy then do nothing.
func (w *twins) steps() map[string]func(n int64) {
	return map[string]func(int64){
		"charge":  func(n int64) { w.use(n, func(o *owner) { o.charge(n) }) },
		"pay":     func(n int64) { w.use(n, func(o *owner) { o.must(o.Add(0, o.unpaid(n), o.now)) }) },
		"wait":    func(n int64) { w.both(func(o *owner) { o.wait(n%4*second + second) }) },
		"restart": func(int64) { w.wrong.load(w.wrong.copy()) },
		"undo":    func(int64) { w.undo() },
		"return":  func(int64) { w.giveCopyBack() },
		"reset": func(int64) {
			w.reserved = 0
			w.both(func(o *owner) { o.ResetPolicy(o.ask(), o.now) })
		},
		"settle": func(n int64) {
			request := limit.Request{ID: w.reserved, Cost: n, End: true}
			if w.reserved = 0; request.ID == 0 {
				w.requests++
				request.ID, request.End, w.reserved = w.requests, false, w.requests
			}
			w.use(n, func(o *owner) { o.decideBy(o.view, request) })
		},
		"billing date": func(n int64) {
			if !w.dated && w.mistake == 0 {
				w.dated = true
				w.both(func(o *owner) { o.record("pro", w.soon(2+n%4)) })
			}
		},
		"mistake": func(n int64) {
			if w.mistake == 0 && len(w.wrong.before) < 8 { // older detours are pushed out
				w.makeMistake(int(n % 5))
			}
		},
		"backup": func(int64) {
			if w.mistake == 0 && w.awaited == nil {
				w.backups = [2][]Record{w.right.backUp(), w.wrong.backUp()}
			}
		},
		"restore": func(int64) {
			if w.awaited == nil {
				w.right.restoreAll(w.backups[0], RestoreOptions{})
				w.wrong.restoreAll(w.backups[1], RestoreOptions{})
				w.reserved, w.slack = 0, w.slack+w.moved
			}
		},
		"fail": func(int64) {
			if w.awaited == nil {
				w.gaps += 2
				w.awaited, w.reserved = append([]Record{}, w.wrong.copy()...), 0
				w.wrong.load(nil)
				w.wrong.SetGaps(0, []uint64{w.gaps}, w.wrong.now)
			}
		},
	}
}

// Whatever meets, the counts after the last return and undo are those of a run without mistakes and failures.
func TestRandomStepsLeaveTheRightCounts(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var w twins
		for _, o := range []**owner{&w.right, &w.wrong} {
			*o = newUncheckedOwner(t, month+"; spare TIER spare WINDOW 1mo")
		}
		steps := w.steps()
		for _, name := range rapid.SliceOfN(rapid.SampledFrom(slices.Sorted(maps.Keys(steps))), 10, 40).Draw(rt, "steps") {
			steps[name](rapid.Int64Range(1, 20).Draw(rt, name))
			w.both(func(o *owner) { o.wait(second / 5) })
		}
		w.giveCopyBack()
		w.undo()
		for name, read := range map[string]func(o *owner) int64{
			"current":  func(o *owner) int64 { return 1000 - o.charge(0).Remaining },
			"previous": func(o *owner) int64 { return o.lastWindow().Used },
		} {
			if got, want := read(w.wrong), read(w.right); got < want || got > want+w.slack {
				rt.Fatalf("the %s window has %d units, want %d, or up to %d more", name, got, want, w.slack)
			}
		}
	})
}
