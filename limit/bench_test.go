package limit_test

import (
	"testing"

	"github.com/rlserver/rlserver/limit"
)

// benchCase is one kind of decision, repeated on the same bucket once per simulated second.
type benchCase struct {
	name   string
	want   int64 // expected Decision.Allowed
	decide func(now int64) limit.Decision
}

func benchCases(tb testing.TB, a limit.Algorithm) []benchCase {
	tb.Helper()
	spec, other := mustSpec(tb, a, 100, minute, 0), mustSpec(tb, a, 100, hour, 0)
	one, peek := limit.Request{Cost: 1}, limit.Request{Cost: 1, Peek: true}
	var used, changing limit.Bucket
	for i := range int64(200) { // warm up, so that a sliding log reaches its final size
		limit.Decide(spec, spec, &used, epoch-200*second+i*second, one)
	}
	spent := limit.Spent(spec, epoch)
	return []benchCase{
		{"allowed", 1, func(now int64) limit.Decision {
			d, _ := limit.Decide(spec, spec, &used, now, one)
			return d
		}},
		{"denied", 0, func(int64) limit.Decision {
			d, _ := limit.Decide(spec, spec, &spent, epoch, one)
			return d
		}},
		{"looked at", 1, func(now int64) limit.Decision {
			d, _ := limit.Decide(spec, spec, &used, now, limit.Request{})
			return d
		}},
		{"peeked at", 1, func(now int64) limit.Decision {
			d, _ := limit.Decide(spec, spec, &used, now, peek)
			return d
		}},
		{"converted", 1, func(now int64) limit.Decision {
			d, _ := limit.Decide(spec, other, &changing, epoch+(now-epoch)*60, one)
			spec, other = other, spec
			return d
		}},
	}
}

func BenchmarkDecide(b *testing.B) {
	for _, a := range rateAlgorithms() {
		for i, kind := range benchCases(b, a) {
			b.Run(a.String()+"/"+kind.name, func(b *testing.B) {
				fresh, now := benchCases(b, a)[i], int64(epoch)
				b.ReportAllocs()
				for b.Loop() {
					now += second
					if d := fresh.decide(now); d.Allowed != fresh.want {
						b.Fatalf("got %+v", d)
					}
				}
			})
		}
	}
}

// BenchmarkDecideSince measures the store's usual call: no ID, and an unchanged spec.
func BenchmarkDecideSince(b *testing.B) {
	for _, a := range rateAlgorithms() {
		for kind, step := range map[string]int64{"allowed": second, "denied": 0} {
			b.Run(a.String()+"/"+kind, func(b *testing.B) {
				spec, bucket, now := mustSpec(b, a, 100, minute, 0), limit.Bucket{}, int64(epoch)
				for b.Loop() {
					limit.DecideSince(spec, spec, &bucket, now, now+step, limit.Request{Cost: 1})
					now += step
				}
			})
		}
	}
}

func BenchmarkFullIn(b *testing.B) {
	for _, a := range rateAlgorithms() {
		b.Run(a.String(), func(b *testing.B) {
			spec := mustSpec(b, a, 100, minute, 0)
			spent := limit.Spent(spec, epoch)
			for b.Loop() {
				if limit.FullIn(spec, &spent, epoch) == 0 {
					b.Fatal("full")
				}
			}
		})
	}
}

// Decisions do not allocate, except when a bucket is converted to a new sliding log.
func TestDecisionsDoNotAllocate(t *testing.T) {
	for _, a := range rateAlgorithms() {
		for i, kind := range benchCases(t, a) {
			if a == limit.SlidingLog && kind.name == "converted" {
				continue
			}
			fresh, now := benchCases(t, a)[i], int64(epoch)
			if n := testing.AllocsPerRun(500, func() {
				now += second
				if d := fresh.decide(now); d.Allowed != fresh.want {
					t.Fatalf("%v %s: got %+v", a, kind.name, d)
				}
			}); n != 0 {
				t.Errorf("%v %s: %v allocations", a, kind.name, n)
			}
		}
	}
}

func TestParsingANameDoesNotAllocate(t *testing.T) {
	name := []byte("Sliding-Window")
	if n := testing.AllocsPerRun(100, func() {
		if _, err := limit.ParseAlgorithm(name); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
