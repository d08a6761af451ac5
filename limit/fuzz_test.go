package limit_test

import (
	"math/rand/v2"
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// fuzzInput reads values from the fuzzer's bytes. Past the end, it reads zeros.
type fuzzInput struct{ data []byte }

func (r *fuzzInput) next() int64 {
	if len(r.data) == 0 {
		return 0
	}
	b := r.data[0]
	r.data = r.data[1:]
	return int64(b)
}

// size decodes one byte as a positive number: the low four bits are the mantissa, and the high four
// bits an exponent of 8.
func (r *fuzzInput) size() int64 {
	b := r.next()
	return (b&15 + 1) << (b >> 4 * 3)
}

func (r *fuzzInput) spec() limit.Spec {
	algorithms := rateAlgorithms()
	a := algorithms[int(r.next())%len(algorithms)]
	units := min(r.size(), limit.MaxUnits)
	window := min(max(r.size(), limit.MinWindow)+r.next(), limit.MaxWindow)
	burst := min(r.size(), limit.MaxUnits)
	if !isBucket(a) {
		burst = 0
	}
	spec, err := limit.DefaultBounds().Spec(a, units, window, burst)
	if err != nil { // the refill takes too long, or the limit is too large for a sliding log
		spec, err = limit.DefaultBounds().Spec(a, min(units, 1000), window, 0)
	}
	if err != nil {
		panic(err) // the arguments are valid, so the validation has a bug
	}
	return spec
}

// FuzzDecide decodes two specs and then requests of four bytes each. It compares every decision
// with the reference implementation.
func FuzzDecide(f *testing.F) {
	algorithms := byte(len(rateAlgorithms()))
	for a := range algorithms {
		f.Add([]byte{
			a, 0x09, 0x99, 0, 0x09, (a + 1) % algorithms, 0x04, 0x9f, 1, 0x0a,
			0, 0x00, 0x00, 0x04, 0, 0x70, 0x00, 0x05, 1, 0x83, 0x01, 0x00, 2, 0x90, 0x00, 0x09, 0x11, 0x72, 0, 0, 8, 0x90, 0, 0x02,
		})
		f.Add([]byte{
			a, 0xdf, 0xff, 7, 0xdf, a, 0xd1, 0x70, 0, 0xf0,
			0, 0x00, 0x00, 0xdf, 1, 0xf0, 0x00, 0xb0, 4, 0xe0, 0x01, 0x30, 1, 0xf1, 0x00, 0xd9,
		})
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r := &fuzzInput{data: data}
		specs := [2]limit.Spec{r.spec(), r.spec()}
		clock := newClock(epoch)
		k, o := &key{tb: t}, newOracle(specs[0])
		for i := 0; len(r.data) > 0 && i < 100; i++ {
			flags, step, nudge, cost := r.next(), r.size(), r.next(), r.size()
			if flags&16 != 0 {
				step = -step
			}
			clock.now = min(max(clock.now+step+nudge, clock.first), clock.last)
			now, spec := clock.now, specs[flags&1]
			if !k.used {
				o = newOracle(spec)
			}
			if flags&8 != 0 && k.used && k.stored.Algorithm != limit.LeakyBucket {
				n, left := k.refund(now, cost)
				if want := o.refund(now, cost); n != want || left != o.free(o.spec.Burst, now) {
					t.Fatalf("refund of %d under %+v at %d: got %d, %d, want %d, %d", cost, k.stored, now, n, left, want, o.free(o.spec.Burst, now))
				}
				continue
			}
			req := limit.Request{Cost: min(cost-1, limit.MaxUnits), Peek: flags&2 != 0}
			req.AtMost = flags&4 != 0 && req.Cost > 0
			stored := k.stored
			if got, want := k.decide(spec, now, req), o.decide(spec, now, req); got != want {
				t.Fatalf("%+v of %+v, stored as %+v, at %d: got %+v, want %+v", req, spec, stored, now, got, want)
			}
		}
	})
}

// FuzzIDs runs the scenarios of the property tests for request IDs, with one byte per choice.
func FuzzIDs(f *testing.F) {
	for seed := range byte(25) {
		data := make([]byte, 600)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
		f.Add(append([]byte{seed % 5, seed / 5}, data...))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r := &fuzzInput{data: data}
		c := choices(func(n int) int { return int(r.next()) % n })
		a, scenarios := pick(c, idAlgorithms()...), []scenario{matchModel, storeIDs, keepDebt, rewindClock}
		if a != limit.Concurrency {
			scenarios = append(scenarios, createNoUnits)
		}
		pick(c, scenarios...)(t, c, a)
	})
}
