package limit_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

const scenarioSteps = 60

func TestIDsMatchTheModel(t *testing.T)          { checkScenario(t, matchModel, idAlgorithms()) }
func TestNoOrderCreatesUnits(t *testing.T)       { checkScenario(t, createNoUnits, idAlgorithms()[:4]) }
func TestStorageChangesNoReply(t *testing.T)     { checkScenario(t, storeIDs, idAlgorithms()) }
func TestDebtIsNotForgiven(t *testing.T)         { checkScenario(t, keepDebt, idAlgorithms()) }
func TestIDsWithAClockThatGoesBack(t *testing.T) { checkScenario(t, rewindClock, idAlgorithms()) }

func newPair(tb rapid.TB, spec limit.Spec) (*key, *ledger) {
	return &key{tb: tb, stored: spec}, &ledger{spec: spec, now: epoch, requests: map[uint64]*request{}}
}

// compare makes the same call on a key and on its model, and fails the test if the ID's state or the
// decisions differ.
func compare(k *key, m *ledger, req limit.Request) limit.Decision {
	if got, want := limit.StateOf(m.spec, m.spec, &k.bucket, m.now, req.ID), m.state(m.requests[req.ID]); req.ID != 0 && got != want {
		k.tb.Fatalf("ID %d has state %d, want %d", req.ID, got, want)
	}
	got, want := k.call(m.spec, m.now, req), m.decide(req)
	if got != want {
		k.tb.Fatalf("%+v of %+v at %d: got %+v, want %+v", req, m.spec, m.now, got, want)
	}
	return got
}

// matchModel checks that random calls get the same replies from a real bucket and from the model.
// Only the real bucket gets retries, simulated sweeps, restarts and takeovers, and charges that are
// undone at once. So the comparison also shows that these have no effect.
func matchModel(tb rapid.TB, c choices, a limit.Algorithm) {
	spec, p := c.spec(a), keeper{}
	k, m := newPair(tb, spec)
	for range scenarioSteps {
		switch req := c.request(spec); c(10) {
		case 2, 3:
			m.advance(c.pause(spec, m.now))
		case 4:
			p.run(c, k, m.now)
		case 5:
			limit.Cancel(spec, &k.bucket, m.now, req.ID+1)
			m.cancel(req.ID + 1)
		case 6:
			if a == limit.Concurrency || req.Cost == 0 || k.call(spec, m.now, limit.Request{Cost: req.Cost}).Allowed == 0 {
				continue
			}
			if c(2) == 0 {
				k.refund(m.now, req.Cost)
			} else {
				limit.GiveBack(spec, &k.bucket, m.now, new(limit.Took(spec, &k.bucket, req.Cost)))
			}
		default:
			if d := compare(k, m, req); req.ID != 0 && c(2) == 0 && k.call(spec, m.now, req) != d {
				tb.Fatalf("the retry of %+v did not get %+v", req, d)
			}
		}
	}
}

// createNoUnits checks that no order of calls frees too many units, even if charges are refunded or
// undone after other calls. A request that raises its cost must be charged the difference. A request
// that lowers it may return only its own units that the model has not refilled. The model ignores
// refunds and GiveBack.
func createNoUnits(tb rapid.TB, c choices, a limit.Algorithm) {
	spec := c.spec(a)
	k, m := newPair(tb, spec)
	var taken *limit.Taken
	var takenUnits int64
	for range scenarioSteps {
		req, least := c.request(spec), k.usedUnits(m.now)
		req.AtMost = false
		switch action := c(8); {
		case action == 2:
			m.advance(c.pause(spec, m.now))
			continue
		case action == 3:
			refunded, _ := k.refund(m.now, req.Cost)
			least -= refunded
		case action == 4 && taken != nil:
			limit.GiveBack(spec, &k.bucket, m.now, taken)
			least, taken = least-takenUnits, nil
		case action == 5:
			least, taken = least+m.leastChange(limit.Request{ID: req.ID + 1}), nil
			limit.Cancel(spec, &k.bucket, m.now, req.ID+1)
			m.cancel(req.ID + 1)
		case max(least, m.used(0))+req.Cost > spec.MaxUsed():
			// Skip a call that could exceed MaxUsed: the bucket and the model would cap its cost
			// differently.
		case k.call(spec, m.now, req).Allowed > 0 && m.state(m.requests[req.ID]) != limit.IDEnded:
			change := m.leastChange(req)
			least += change
			m.apply(req)
			if change < 0 {
				taken = nil
			} else if req.ID == 0 && req.Cost > 0 && taken == nil {
				taken, takenUnits = new(limit.Took(spec, &k.bucket, req.Cost)), req.Cost
			}
		}
		if used := k.usedUnits(m.now); used < least {
			tb.Fatalf("%+v of %+v: %d units are used, want at least %d", req, spec, used, least)
		}
	}
}

// leastChange returns a lower bound for the units that an allowed call adds to the used units.
func (m *ledger) leastChange(req limit.Request) int64 {
	r := m.requests[req.ID]
	if m.state(r) != limit.IDInFlight {
		return req.Cost
	}
	own := *m
	own.charges = slices.DeleteFunc(slices.Clone(m.charges), func(c *charge) bool { return c.by != r })
	return max(req.Cost-r.cost, -own.used(0))
}

func keptFor(spec limit.Spec) int64 { return min(max(spec.Window, limit.EndedTTL), limit.QuotaTTL) }

// storeIDs checks that simulated sweeps, restarts and takeovers change no reply. It applies them to
// one of two keys, which both get the same calls, refunds and changes of the spec.
func storeIDs(tb rapid.TB, c choices, a limit.Algorithm) {
	spec, now, p := c.spec(a), int64(epoch), keeper{}
	kept, plain := &key{tb: tb, stored: spec}, &key{tb: tb, stored: spec}
	for range scenarioSteps {
		switch req, action := c.request(spec), c(12); {
		case action == 2:
			now += c.pause(spec, now)
		case action == 3 || action == 4:
			p.run(c, kept, now)
		case action == 5 && a != limit.Concurrency:
			kept.refund(now, req.Cost)
			plain.refund(now, req.Cost)
		case action == 6 && a != limit.Concurrency:
			// With a longer window, a bucket knows the IDs again that have expired, but are still stored.
			if next := c.spec(pick(c, idAlgorithms()[:4]...)); keptFor(next) == keptFor(spec) {
				spec = next
			}
		case action == 6:
			spec = c.spec(a)
		case action == 7 && req.End && kept.used:
			limit.Exhaust(kept.stored, &kept.bucket, now)
			limit.Exhaust(plain.stored, &plain.bucket, now)
		default:
			if got, want := kept.call(spec, now, req), plain.call(spec, now, req); got != want {
				tb.Fatalf("%+v of %+v: got %+v, want %+v", req, spec, got, want)
			}
		}
	}
}

// keepDebt checks that a new spec and Exhaust keep the used units.
func keepDebt(tb rapid.TB, c choices, a limit.Algorithm) {
	spec, now, k := c.spec(a), int64(epoch), &key{tb: tb}
	for i := range uint64(scenarioSteps / 4) {
		now += c.pause(spec, now)
		k.call(spec, now, c.request(spec))
		k.call(spec, now, limit.Request{ID: 100 + i})
		k.call(spec, now, limit.Request{ID: 100 + i, Cost: c.request(spec).Cost})
		want := k.usedUnits(now)
		if c(4) == 3 {
			limit.Exhaust(spec, &k.bucket, now)
			if spec.Algorithm != limit.Concurrency {
				limit.Cancel(spec, &k.bucket, now, 100+i)
			}
			if got := k.usedUnits(now); got < max(want, spec.Burst) {
				tb.Fatalf("Exhaust of %+v left %d of %d used units", spec, got, want)
			}
			continue
		}
		old := spec
		spec = c.spec(pick(c, idAlgorithms()...))
		d := k.call(spec, now, limit.Request{ID: 200 + i})
		if old.Algorithm == limit.Concurrency && spec.Algorithm == limit.Concurrency && spec.Window < old.Window {
			// Skip the check of the used units: a shorter Window of a concurrency limit applies at
			// once, so units may have expired.
			continue
		}
		if got := k.usedUnits(now); got < min(want, spec.MaxUsed()) || got > want || (got == 0) != (d.ResetMS == 0) {
			tb.Fatalf("from %+v to %+v: %d used units became %d, with the reply %+v", old, spec, want, got, d)
		}
	}
}

// rewindClock makes calls with a clock that sometimes goes back. Measured at the latest time reached,
// a call may free at most the units that its request had reserved. The bucket must also have no more
// units available at the earlier time than at the latest.
func rewindClock(tb rapid.TB, c choices, a limit.Algorithm) {
	spec, latest, reserved := c.spec(a), int64(epoch), map[uint64]int64{}
	k := &key{tb: tb, stored: spec}
	for range scenarioSteps {
		latest += c.pause(spec, latest) / 4
		req, now := c.request(spec), latest-pick(c, 0, c.pause(spec, latest), 0, 3*spec.Window, 3650*day)
		least := k.usedUnits(latest) - reserved[req.ID]
		if k.call(spec, now, req).Allowed > 0 && req.ID != 0 {
			reserved[req.ID] = req.Cost
		}
		if used := k.usedUnits(latest); used < least || k.usedUnits(now) < used {
			tb.Fatalf("%+v of %+v: %d units are used, and %d earlier; want at least %d", req, spec, used, k.usedUnits(now), least)
		}
	}
}
