package topk

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
)

func TestSamplerInventsNoRequest(t *testing.T) {
	const keys, frequent = 20_000, 5
	var s Sampler
	var serial atomic.Uint64
	var sent, counted [keys]atomic.Uint32
	var all sync.WaitGroup
	for seed := range uint64(4) {
		all.Go(func() {
			zipf := rand.NewZipf(rand.New(rand.NewPCG(seed, 2)), 1.05, 1, keys-1)
			for range 100_000 {
				i := zipf.Uint64()
				sent[i].Add(1)
				counted[i].Add(s.Count(i*0x9e3779b97f4a7c15, serial.Add(1), start))
			}
		})
	}
	all.Wait()
	for i := range keys {
		if got, most := counted[i].Load(), sent[i].Load(); got > most || i < frequent && got < most*8/10 {
			t.Errorf("key %d has %d of %d requests", i, got, most)
		}
	}
}

func TestSamplerDropsOldTallies(t *testing.T) {
	var s Sampler
	for range exactPerPeriod + 10 {
		s.Count(7, 1, start)
	}
	if n := s.Count(7, 1, start+memory); n != 1 {
		t.Errorf("got %d requests, want only the new one", n)
	}
}

// A key must keep its cell from one request to the next, although several rare keys come to its row.
func TestTopFindsAKeyAmongRareOnes(t *testing.T) {
	const shards, rounds = 4, 20
	found := 0
	for round := range rounds {
		top := New(shards, uint64(round))
		for i := 1; i <= 6000; i++ {
			key := testKey(round*1e6 + i)
			if i > 1500 && i%300 == 0 {
				key = testKey(0)
			}
			top.Count(testHash(key[:]), key[:], false, start)
		}
		if want := testKey(0); top.List(Asked, 1, start)[0].Key == string(want[:]) {
			found++
		}
	}
	if found < rounds-1 {
		t.Errorf("found in %d of %d rounds", found, rounds)
	}
}
