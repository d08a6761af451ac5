package state

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
	"github.com/rlserver/rlserver/policy"
)

// twins are two owners of one client's quota. Only wrong has mistakes and failures.
type twins struct {
	right, wrong *owner
	replica      *Store // of wrong

	mistake  uint64 // the change that is not undone yet, or 0
	moves    bool   // it has selected another bucket, so right gets no requests
	dated    bool   // the client has got its last billing date
	backups  [2][]Record
	awaited  []Record // nil unless the slot has no copy
	gaps     uint64
	reserved uint64 // the ID of a request in flight, or 0
	requests uint64
}

func (w *twins) both(do func(o *owner)) {
	do(w.right)
	do(w.wrong)
}

func (w *twins) soon(seconds int64) string {
	return time.Unix(0, w.right.now+seconds*second).UTC().Format("2006-01-02T15:04:05")
}

// use does something to the client's present bucket.
func (w *twins) use(do func(o *owner)) {
	if do(w.wrong); !w.moves {
		do(w.right)
	}
}

func (w *twins) makeMistake(kind int) {
	o := w.wrong
	record, _ := o.view.Records().Get("c")
	const spare = "; spare TIER spare WINDOW 1mo"
	w.moves, w.reserved = kind < 2, 0
	switch kind {
	case 0:
		w.mistake = o.record("spare", record.Anchor)
	case 1:
		w.mistake = o.apply(month + " BUCKET b" + spare)
	case 2:
		w.mistake = o.record("pro", "1999"+w.soon(2)[4:])
	}
}

func (w *twins) undo() {
	if w.mistake != 0 {
		w.wrong.undo(w.mistake)
		w.mistake, w.moves, w.reserved = 0, false, 0
	}
}

func (w *twins) giveCopyBack() {
	for _, r := range slices.Concat(w.awaited, w.awaited) {
		w.wrong.must(w.wrong.Accounts.Merge(0, w.gaps-1, &r, w.wrong.now))
	}
	w.awaited = nil
	w.wrong.Gaps.Set(0, nil, w.wrong.now)
}

// replicate sends the changes of wrong to its replica.
func (w *twins) replicate() { replicate(w.wrong.Store, w.replica, ForReplica, w.wrong.now) }

// promote lets the replica take over.
func (w *twins) promote() {
	if w.awaited != nil {
		return
	}
	w.replicate()
	w.wrong.load((&owner{Store: w.replica, now: w.wrong.now}).copy())
}

// steps returns what can happen. Those that the cluster refuses without a copy then do nothing.
func (w *twins) steps() map[string]func(n int64) {
	return map[string]func(int64){
		"charge":  func(n int64) { w.use(func(o *owner) { o.charge(n) }) },
		"pay":     func(n int64) { w.use(func(o *owner) { o.must(o.Accounts.Add(0, o.unpaid(n), o.now)) }) },
		"wait":    func(n int64) { w.both(func(o *owner) { o.wait(n%4*second + second) }) },
		"restart": func(int64) { w.wrong.load(w.wrong.copy()) },
		"send":    func(int64) { w.replicate() },
		"promote": func(int64) { w.promote() },
		"undo":    func(int64) { w.undo() },
		"return":  func(int64) { w.giveCopyBack() },
		"reset": func(int64) {
			w.reserved = 0
			w.use(func(o *owner) { o.ResetPolicy(o.ask(), o.now) })
		},
		"settle": func(n int64) {
			request := limit.Request{ID: w.reserved, Cost: n, End: true}
			if w.reserved = 0; request.ID == 0 {
				w.requests++
				request.ID, request.End, w.reserved = w.requests, false, w.requests
			}
			w.use(func(o *owner) { o.decideBy(o.view, request) })
		},
		"billing date": func(n int64) {
			if !w.dated && w.mistake == 0 {
				w.dated = true
				w.both(func(o *owner) { o.recordAnew(w.soon(2 + n%4)) })
			}
		},
		"mistake": func(n int64) {
			if w.mistake == 0 {
				w.makeMistake(int(n % 3))
			}
			if n > 15 { // the owner restarts before it has moved its buckets to the new schedule
				w.wrong.load(w.wrong.copy())
				w.wrong.Schedules.seen.Store(nil)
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
				w.reserved = 0
			}
		},
		"fail": func(int64) {
			if w.awaited == nil {
				saved := append([]Record{}, w.wrong.copy()...)
				w.gaps += 2
				w.awaited, w.reserved = saved, 0
				w.wrong.load(nil)
				w.wrong.Gaps.Set(0, []uint64{w.gaps}, w.wrong.now)
			}
		},
	}
}

// step is the name of a step, and its number.
type step struct {
	name string
	n    int64
}

// expectRightCounts takes the steps. Whatever meets in them, the counts after the last return and undo must be
// those of a run without mistakes and failures, and without the requests that have charged another bucket.
func expectRightCounts(t *testing.T, failf func(format string, args ...any), taken []step, onReplica bool) {
	t.Helper()
	w := twins{replica: newStore(t)}
	for _, o := range []**owner{&w.right, &w.wrong} {
		*o = newUncheckedOwner(t, month+"; spare TIER spare WINDOW 1mo")
	}
	w.replica.UsePolicies(func() *policy.View { return w.wrong.view })
	steps := w.steps()
	for _, s := range append(slices.Clone(taken), step{name: "return"}, step{name: "undo"}) {
		steps[s.name](s.n)
		w.both(func(o *owner) { o.wait(second / 5) })
	}
	if onReplica {
		w.promote()
	}
	for name, read := range map[string]func(o *owner) int64{
		"current":  func(o *owner) int64 { return 1000 - o.charge(0).Remaining },
		"previous": func(o *owner) int64 { return o.lastWindow().Used },
	} {
		if got, want := read(w.wrong), read(w.right); got != want {
			failf("the %s window has %d units, want %d", name, got, want)
		}
	}
}

func TestRandomStepsLeaveTheRightCounts(t *testing.T) {
	names := rapid.SampledFrom(slices.Sorted(maps.Keys(new(twins).steps())))
	steps := rapid.Custom(func(rt *rapid.T) step { return step{names.Draw(rt, "name"), rapid.Int64Range(1, 20).Draw(rt, "n")} })
	rapid.Check(t, func(rt *rapid.T) {
		expectRightCounts(t, rt.Fatalf, rapid.SliceOfN(steps, 10, 40).Draw(rt, "steps"), rapid.Bool().Draw(rt, "on the replica"))
	})
}

// The random test seldom draws these.
func TestRareStepsLeaveTheRightCounts(t *testing.T) {
	date, charge, wait, fail := step{"billing date", 1}, step{"charge", 5}, step{"wait", 3}, step{"fail", 1}
	bucket := step{"mistake", 1}
	for name, steps := range map[string][]step{
		"a replica forgets a window that was reset":    {charge, date, {"reset", 1}, {"send", 1}, wait, charge},
		"a store that has just started knows the date": {date, charge, {"send", 1}, wait, bucket, {"promote", 1}},
		"the date passes after a mistake was missed":   {date, charge, {"mistake", 17}, wait, wait},
		"an ended window returns to an unused bucket":  {charge, fail, date, wait, charge, bucket},
	} {
		t.Run(name, func(t *testing.T) { expectRightCounts(t, t.Fatalf, steps, true) })
	}
}
