package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// model is a reference store: a plain map of buckets.
type model struct {
	keys    map[string]*modelKey
	forward bool // the clock never goes back in this run
	several bool // the run has clearly different limits; without them and with forward, sweeps must not affect any result
	charges int
}

// modelKey has a key's buckets, or nil in their places.
type modelKey [limit.MaxBuckets]*modelBucket

type modelBucket struct {
	spec   limit.Spec
	bucket limit.Bucket
	seen   int64
	charge int // the number of its last charge, or 0
}

func (b *modelBucket) used(now int64) bool {
	return b != nil && limit.FullIn(b.spec, &b.bucket, now) > 0
}

func (m *model) key(key string) *modelKey {
	if m.keys[key] == nil {
		m.keys[key] = new(modelKey)
	}
	return m.keys[key]
}

func (k *modelKey) all() []*modelBucket {
	return slices.DeleteFunc(slices.Clone(k[:]), func(b *modelBucket) bool { return b == nil })
}

// nearest returns the stored bucket that spec uses, or nil.
func (k *modelKey) nearest(spec limit.Spec, now int64) *modelBucket {
	all := slices.DeleteFunc(k.all(), func(b *modelBucket) bool { return !b.used(now) && !b.spec.Near(spec) })
	var specs []limit.Spec
	for _, b := range all {
		specs = append(specs, b.spec)
	}
	if i := limit.Nearest(specs, spec); i >= 0 {
		return all[i]
	}
	return nil
}

// forRefund returns the bucket that gets a refund under spec, or nil.
func (m *model) forRefund(key string, spec limit.Spec) *modelBucket {
	all := m.byLastCharge(key)
	var specs []limit.Spec
	for _, b := range all {
		specs = append(specs, b.spec)
	}
	if i := limit.NearestForRefund(specs, spec); i >= 0 {
		return all[i]
	}
	return nil
}

// placeFreeMS returns the wait of a limit that gets no place.
func (k *modelKey) placeFreeMS(now int64) int64 {
	wait := int64(limit.MaxWindow)
	for _, b := range k {
		wait = min(wait, limit.FullIn(b.spec, &b.bucket, now))
	}
	return max((wait+999_999)/1e6, 100)
}

// choose returns the bucket that spec uses, and its place, or -1 if it gets none. With store, it stores a new one that inherits units.
func (k *modelKey) choose(spec limit.Spec, store bool, now int64) (b *modelBucket, place int) {
	if b = k.nearest(spec, now); b != nil {
		return b, slices.Index(k[:], b)
	}
	b = &modelBucket{spec: spec, seen: now}
	if place = slices.Index(k[:], nil); place < 0 {
		place = slices.IndexFunc(k[:], func(b *modelBucket) bool { return !b.used(now) })
	}
	if place < 0 {
		return b, place
	}
	for _, other := range k.all() {
		limit.Inherit(spec, &b.bucket, other.spec, &other.bucket, now)
	}
	if store && b.used(now) {
		k[place] = b
	} else if store {
		k[place] = nil
	}
	return b, place
}

// pausedMS returns how long another bucket than own is still paused.
func (k *modelKey) pausedMS(own *modelBucket, now int64) (ms int64) {
	for _, other := range k.all() {
		if other != own && other.bucket.Paused(now) {
			ms = max(ms, (other.bucket.Pause.End-now+999_999)/1e6)
		}
	}
	return ms
}

// charged stores b in its place after a charge.
func (m *model) charged(k *modelKey, b *modelBucket, place int, spec limit.Spec, now int64) {
	all, later := k.all(), now
	slices.SortStableFunc(all, func(a, b *modelBucket) int { return int(b.seen&^15 - a.seen&^15) })
	for _, other := range all {
		if other != b {
			later = min(other.seen, later-16)
			other.seen = later
		}
	}
	m.charges++
	b.spec, b.seen, b.charge, k[place] = spec, now, m.charges, b
}

func (m *model) decide(key string, spec limit.Spec, req limit.Request, now int64) limit.Decision {
	k := m.key(key)
	b, place := k.choose(spec, req.Charges(), now)
	pausedMS := k.pausedMS(b, now)
	if place < 0 {
		pausedMS = max(pausedMS, k.placeFreeMS(now))
	}
	req.Peek = req.Peek || pausedMS > 0
	d, changed := limit.DecideSince(b.spec, spec, &b.bucket, b.seen&^15, now, req)
	switch {
	case changed:
		m.charged(k, b, place, spec, now)
	case pausedMS > 0 && req.Cost == 0:
		d.Remaining = 0
	case pausedMS > 0:
		if d.Allowed > 0 {
			unchanged, _ := limit.DecideSince(b.spec, spec, &b.bucket, b.seen&^15, now, limit.Request{})
			d.WaitMS, d.ResetMS = 0, unchanged.ResetMS
		}
		if d.WaitMS >= 0 {
			d.WaitMS = max(d.WaitMS, pausedMS)
		}
		d.Allowed, d.Remaining, d.ResetMS = 0, 0, max(d.ResetMS, pausedMS)
	}
	return d
}

// byLastCharge returns key's buckets, beginning with the one that was charged last.
func (m *model) byLastCharge(key string) []*modelBucket {
	return slices.SortedStableFunc(slices.Values(m.key(key).all()), func(a, b *modelBucket) int {
		if a.charge == 0 && b.charge == 0 {
			return int(b.seen&^15 - a.seen&^15)
		}
		return b.charge - a.charge
	})
}

// used is byLastCharge without the full buckets.
func (m *model) used(key string, now int64) []*modelBucket {
	return slices.DeleteFunc(m.byLastCharge(key), func(b *modelBucket) bool { return !b.used(now) })
}

// sweep deletes the buckets that Store.Sweep would delete in the given slots.
func (m *model) sweep(first, slots uint64, idle, now int64) {
	for key, k := range m.keys {
		inRange := (uint64(Slot([]byte(key)))-first)%Slots < slots
		for i, b := range k {
			if b != nil && inRange && now-b.seen&^15 > idle && !b.used(now) {
				k[i] = nil
			}
		}
	}
}

// names returns how often a scan visits each key.
func (m *model) names(now int64) map[string]int {
	names := map[string]int{}
	for key := range m.keys {
		if len(m.used(key, now)) > 0 {
			names[key] = 1
		}
	}
	return names
}

// hashes returns three hash functions: a good one, one with three values, and a constant one.
func hashes() []func([]byte) uint64 {
	return []func([]byte) uint64{
		testHash,
		func(k []byte) uint64 { return testHash(k) % 3 },
		func([]byte) uint64 { return 1 << 63 },
	}
}

func modelSpecs() []limit.Spec {
	specs := []limit.Spec{
		{Limit: 5, Window: 10 * second, Burst: 5},
		{Limit: 3, Window: 7 * second, Burst: 9},
		{Limit: 1_000_000, Window: second, Burst: 10},
		{Limit: 2, Window: 30 * day, Burst: 2},
	}
	for _, a := range rateAlgorithms() {
		specs = append(specs,
			limit.Spec{Limit: 6, Window: 20 * second, Burst: 6, Algorithm: a},
			limit.Spec{Limit: 12, Window: 3600 * second, Burst: 12, Algorithm: a})
	}
	return specs
}

// A store gives the same results as the reference model for any sequence of operations.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{keys: map[string]*modelKey{}, forward: rapid.Bool().Draw(t, "forward"), several: rapid.Bool().Draw(t, "several")}
		higher, near := limit.Spec{Limit: 30, Window: 20 * second, Burst: 30}, limit.Spec{Limit: 9, Window: 25 * second, Burst: 4}
		specs, keys := append(modelSpecs(), higher, near), 1
		if !m.several {
			specs, keys = slices.DeleteFunc(specs, func(s limit.Spec) bool { return !s.Near(near) }), 5
		}
		s, err := New(Config{
			Hash: rapid.SampledFrom(hashes()).Draw(t, "hash"),
			Rand: testRand(rapid.Uint64().Draw(t, "seed")),
		})
		if err != nil {
			t.Fatal(err)
		}
		now := start
		same := func(what string, want, got any) {
			if diff := cmp.Diff(want, got); diff != "" {
				t.Fatalf("%s (-want +got):\n%s", what, diff)
			}
		}
		key := func(t *rapid.T) string {
			return fmt.Sprintf("{%d}%d", rapid.IntRange(0, 2).Draw(t, "tag"), rapid.IntRange(0, keys).Draw(t, "key"))
		}
		sweep := func(slots int) {
			first := s.sweepNext.Load()
			s.Sweep(now, slots)
			if !m.forward || m.several {
				m.sweep(first, uint64(slots), s.sweepIdle.Load(), now)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"decide": func(t *rapid.T) {
				key := key(t)
				spec := rapid.SampledFrom(specs).Draw(t, "spec")
				if all := m.byLastCharge(key); len(all) > 0 && rapid.Bool().Draw(t, "same spec") {
					spec = all[0].spec
				}
				req := limit.Request{Cost: rapid.Int64Range(0, 7).Draw(t, "cost"), Peek: rapid.IntRange(0, 4).Draw(t, "peek") == 0}
				req.AtMost = req.Cost > 0 && rapid.Bool().Draw(t, "atmost")
				got, err := s.Decide([]byte(key), spec, req, now)
				if err != nil {
					t.Fatal(err)
				}
				same(key, m.decide(key, spec, req, now), got)
			},
			"pause": func(t *rapid.T) {
				key, spec := key(t), rapid.SampledFrom(specs).Draw(t, "spec")
				length := rapid.Int64Range(1, 200).Draw(t, "seconds") * second
				if spec.CheckPause(length) != nil {
					return
				}
				b, place := m.key(key).choose(spec, true, now)
				if place < 0 {
					_, err := s.Pause([]byte(key), spec, length, now)
					same("refusal of a pause of "+key, true, err != nil)
					return
				}
				next := limit.SpecForPause(b.spec, spec, &b.bucket, now, length)
				want := limit.Pause(b.spec, next, &b.bucket, now, length)
				pausedMS := m.key(key).pausedMS(b, now)
				want.Limit, want.WaitMS, want.ResetMS = spec.Burst, max(want.WaitMS, pausedMS), max(want.ResetMS, pausedMS)
				m.charged(m.key(key), b, place, next, now)
				got, err := s.Pause([]byte(key), spec, length, now)
				same("pause of "+key, []any{want, nil}, []any{got, err})
			},
			"refund": func(t *rapid.T) {
				key, n := key(t), rapid.Int64Range(0, 7).Draw(t, "n")
				var want, remaining int64
				var wantErr error
				refund := func() (int64, int64, bool, error) { return s.Refund([]byte(key), n, now) }
				b := append(m.byLastCharge(key), nil)[0]
				if rapid.Bool().Draw(t, "names a limit") {
					spec := rapid.SampledFrom(specs).Draw(t, "spec")
					b = m.forRefund(key, spec)
					refund = func() (int64, int64, bool, error) { return s.RefundLimit([]byte(key), spec, n, now) }
				}
				wantFound := b.used(now)
				if wantFound {
					want, remaining, wantErr = limit.Refund(b.spec, &b.bucket, now, n)
				}
				if wantErr != nil {
					remaining = 0
				}
				got, left, found, err := refund()
				same("refund of "+key, []any{want, remaining, wantFound, wantErr != nil}, []any{got, left, found, err != nil})
			},
			"reset": func(t *rapid.T) {
				key := key(t)
				want := len(m.used(key, now)) > 0
				delete(m.keys, key)
				same("reset of "+key, want, s.Reset([]byte(key), now))
			},
			"inspect": func(t *rapid.T) {
				key := key(t)
				got, want := s.InspectAll([]byte(key), now), m.used(key, now)
				same("buckets of "+key, len(want), len(got))
				var longest int64
				for i, b := range want {
					fullIn := limit.FullIn(b.spec, &b.bucket, now)
					longest = max(longest, fullIn)
					same("spec of "+key, b.spec, got[i].Spec)
					same("remaining of "+key, limit.Remaining(b.spec, &b.bucket, now), got[i].Remaining)
					same("reset of "+key, (fullIn+999_999)/1_000_000, got[i].ResetMS)
				}
				ns, ok := s.FullIn([]byte(key), now)
				same("full in of "+key, []any{longest, longest > 0}, []any{ns, ok})
			},
			"names": func(t *rapid.T) {
				want := m.names(now)
				got, inSlots := map[string]int{}, map[string]int{}
				count := rapid.IntRange(1, 5).Draw(t, "count")
				for cursor, first := uint64(0), true; cursor != 0 || first; first = false {
					cursor = s.Scan(cursor, count, now, func(k []byte) { got[string(k)]++ })
				}
				for _, tag := range []string{"0", "1", "2"} {
					s.KeysInSlot(Slot([]byte(tag)), 100, now, func(k []byte) { inSlots[string(k)]++ })
				}
				same("scan", want, got)
				same("keys in slots", want, inSlots)
			},
			"sweep all":  func(*rapid.T) { sweep(Slots) },
			"sweep some": func(t *rapid.T) { sweep(rapid.IntRange(1, Slots-1).Draw(t, "slots")) },
			"flush": func(t *rapid.T) {
				if rapid.IntRange(0, 4).Draw(t, "really") == 0 {
					s.Flush()
					clear(m.keys)
				}
			},
			"wait": func(t *rapid.T) {
				now += rapid.OneOf(
					rapid.Int64Range(0, second),
					rapid.Int64Range(0, 100*second),
					rapid.Int64Range(0, 100*day),
				).Draw(t, "ns")
			},
			"set back": func(t *rapid.T) {
				if !m.forward {
					now -= rapid.Int64Range(0, 200*second).Draw(t, "ns")
				}
			},
		})
		checkStore(t, s)
	})
}
