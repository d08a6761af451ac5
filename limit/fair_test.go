package limit_test

import (
	"math"
	"math/big"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/limit"
)

// fairBucket charges what PeekFair allows, as package state does.
type fairBucket struct {
	spec   limit.Spec
	bucket limit.Bucket
	given  map[int]limit.Given
}

func (f *fairBucket) peek(client int, now int64, req limit.Request) limit.Decision {
	return limit.PeekFair(f.spec, f.spec, &f.bucket, now, now, req, f.given[client])
}

func (f *fairBucket) ask(t rapid.TB, client int, now int64, req limit.Request) limit.Decision {
	t.Helper()
	d := f.peek(client, now, req)
	if d.Allowed == 0 || req.Peek {
		return d
	}
	if req.AtMost {
		req = limit.Request{Cost: d.Allowed}
	}
	used := limit.Used(f.spec, &f.bucket, now)
	if plain, _ := limit.Decide(f.spec, f.spec, &f.bucket, now, req); plain.Allowed == 0 {
		t.Fatalf("%+v passes beyond the ceiling: %+v", req, plain)
	}
	f.given[client] = f.given[client].Plus(f.spec, now, used, req.Cost)
	return d
}

func TestFairTrace(t *testing.T) {
	const noisy, quiet, ms = 1, 2, 1_000_000
	f := fairBucket{spec: mustSpec(t, limit.TokenBucket, 1000, 1000*ms, 0), given: map[int]limit.Given{}}
	for i, step := range []struct {
		client int
		atMS   int64
		req    limit.Request
		want   limit.Decision
	}{
		{noisy, 0, limit.Request{Cost: 250}, limit.Decision{Allowed: 1, Remaining: 500, ResetMS: 250}},
		{noisy, 0, limit.Request{Cost: 501}, limit.Decision{Remaining: 500, WaitMS: 63, ResetMS: 250}},
		{noisy, 0, limit.Request{Cost: 900, AtMost: true, Peek: true}, limit.Decision{Allowed: 360, ResetMS: 610}},
		{noisy, 0, limit.Request{Cost: 500}, limit.Decision{Allowed: 1, ResetMS: 750}},
		// After 141 ms the bucket holds 391, and the margin has fallen from 433 to 390.
		{noisy, 0, limit.Request{Cost: 1}, limit.Decision{WaitMS: 141, ResetMS: 750}},
		{noisy, 0, limit.Request{Cost: 1000}, limit.Decision{WaitMS: 750, ResetMS: 750}},
		{noisy, 0, limit.Request{Cost: 1001}, limit.Decision{WaitMS: -1, ResetMS: 750}},
		{quiet, 0, limit.Request{Cost: 40}, limit.Decision{Allowed: 1, Remaining: 111, ResetMS: 790}},
		{noisy, 1000, limit.Request{Cost: 1000}, limit.Decision{Allowed: 1, ResetMS: 1000}},
	} {
		step.want.Limit = 1000
		if got := f.ask(t, step.client, step.atMS*ms, step.req); got != step.want {
			t.Errorf("step %d: got %+v, want %+v", i, got, step.want)
		}
	}
}

// marginOf is the rule in the manual's words: half the root of the burst times what was lately given,
// which is at most what the bucket has in use.
func marginOf(spec limit.Spec, given limit.Given, now, used int64) float64 {
	number := func(n int64) *big.Float { return new(big.Float).SetPrec(200).SetInt64(n) }
	fading := limit.FullIn(spec, new(limit.Spent(spec, 0)), 0)
	part := number(given.Part)
	part.Mul(part, number(max(given.Until-now, 0))).Quo(part, number(fading)).Quo(part, number(1<<60))
	margin, _ := part.Sqrt(part).Mul(part, number(spec.Burst)).Float64()
	return min(margin, math.Sqrt(float64(used)*float64(spec.Burst))) / 2
}

func TestFairProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := fairBucket{spec: genSpec(limit.TokenBucket).Draw(t, "spec"), given: map[int]limit.Given{}}
		fading, now := limit.FullIn(f.spec, new(limit.Spent(f.spec, 0)), 0), int64(0)
		restMS := max((min(fading/16, 100e6)+999_999)/1e6, 1)
		rounding := 1 + float64(f.spec.Burst)/(1<<30)
		for range 30 {
			now += rapid.Int64Range(0, min(fading, limit.MaxWindow)/8).Draw(t, "pause")
			client := rapid.IntRange(1, 3).Draw(t, "client")
			req := limit.Request{Cost: rapid.Int64Range(1, f.spec.Burst).Draw(t, "cost")}
			used := limit.Used(f.spec, &f.bucket, now)
			spare := float64(f.spec.Burst-used-req.Cost) - marginOf(f.spec, f.given[client], now, used)
			d := f.ask(t, client, now, req)
			passes := func(afterMS, cost int64) bool {
				return f.peek(client, now+afterMS*1e6, limit.Request{Cost: cost}).Allowed > 0
			}
			switch allowed := d.Allowed > 0; {
			case allowed && spare < -rounding, !allowed && spare > 0.001:
				t.Fatalf("%+v with %f units beyond the margin", d, spare)
			case d.Remaining > 0 && !passes(0, d.Remaining), passes(0, d.Remaining+1):
				t.Fatalf("%+v: Remaining is not the highest cost that passes", d)
			case allowed:
			case d.WaitMS < restMS, !passes(d.WaitMS, req.Cost), d.WaitMS > restMS && passes(d.WaitMS-1, req.Cost):
				t.Fatalf("%+v: the wait is not the shortest from %d ms on", d, restMS)
			}
		}
	})
}

func TestGivenStaysWithinTheBurst(t *testing.T) {
	spec := mustSpec(t, limit.TokenBucket, 100, 1e9, 0)
	all := limit.Given{}.Plus(spec, 5e9, 0, 100)
	if got := all.Plus(spec, 5e9, 100, limit.MaxUnits); got != all {
		t.Errorf("after a debt: %+v, want %+v", got, all)
	}
	if got := all.Plus(spec, 5e9, 100, -limit.MaxUnits); got.Part != 0 {
		t.Errorf("after a return of more than was given: %+v", got)
	}
	if got := all.Plus(spec, 0, 100, 0); got.Part != all.Part {
		t.Errorf("after the clock went back: %+v", got)
	}
}
