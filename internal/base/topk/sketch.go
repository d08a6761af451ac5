package topk

import (
	"math"
	"slices"
)

// sketch estimates the most frequent keys of a stream in constant memory, using HeavyGuardian (Yang
// et al., KDD 2018). A key's hash selects a row of cells, each with a fingerprint and a count. A
// key without a cell decrements the row's smallest count, with a probability that falls
// exponentially with that count, and takes the cell at zero. So frequent keys survive a flood of
// rare ones. Counts are never too high, and are exact while their row has free cells.
//
// Only the keys with the highest counts are stored by name; their cells are called listed. Listed
// cells decay last in their row, because a flood would otherwise keep copying keys into the list.
type sketch struct {
	cells  [sketchRows][sketchCells]cell
	listed []listedKey // the most frequent keys, unsorted; at most sketchListed
	floor  uint32      // the count that a key must exceed to enter the list; 0 until the list is full
}

const (
	sketchRows   = 16
	sketchCells  = 8 // cells per row; at 8 bytes each, a row fills one CPU cache line
	sketchListed = 32
)

type cell struct {
	fingerprint uint32
	count       uint32 // 0 if the cell is free; includes listedBit if the key is in sketch.listed
}

const listedBit = 1 << 31

func (c cell) frequency() uint32 { return c.count &^ listedBit }

type listedKey struct {
	hash uint64
	key  []byte // the buffer is reused for later keys
}

// fingerprint returns the high 32 bits of h, which distinguish the keys within a row. The low bits
// select the shard and the row.
func fingerprint(h uint64) uint32 { return uint32(h >> 32) }

func (s *sketch) row(h uint64) *[sketchCells]cell {
	return &s.cells[h/MaxShards%sketchRows]
}

// add counts n occurrences of key, which has hash h. random must be a new random number.
func (s *sketch) add(h uint64, key []byte, n, random uint32) {
	if c := s.count(h, n, random); c != nil {
		s.list(c, h, key)
	}
}

// count counts n occurrences of hash h. It returns their cell if the key should enter the list.
func (s *sketch) count(h uint64, n, random uint32) *cell {
	c := s.cell(h)
	if c == nil {
		if c = s.claimCell(h, n, random); c == nil {
			return nil
		}
	}
	c.count += min(n, listedBit-1-c.frequency())
	if c.count > s.floor && c.count&listedBit == 0 {
		return c
	}
	return nil
}

// cell returns the cell that counts hash h, or nil.
func (s *sketch) cell(h uint64) *cell {
	b, want := s.row(h), fingerprint(h)
	for i := range b {
		if b[i].fingerprint == want && b[i].count != 0 {
			return &b[i]
		}
	}
	return nil
}

// frequency returns the estimated count for hash h, or 0 if it has no cell.
func (s *sketch) frequency(h uint64) uint32 {
	if c := s.cell(h); c != nil {
		return c.frequency()
	}
	return 0
}

// claimCell randomly decrements the smallest count in h's row by n. If that cell is free or reaches
// zero, claimCell assigns it to h and returns it; otherwise it returns nil.
func (s *sketch) claimCell(h uint64, n, random uint32) *cell {
	b := s.row(h)
	least := uint64(math.MaxUint64)         // packs count and index, so finding the minimum needs no branches
	shuffle := uint64(random) % sketchCells // breaks ties, or each new key would replace the one before it
	for i := range b {
		least = min(least, uint64(b[i].count)*sketchCells+(uint64(i)^shuffle))
	}
	weak := &b[least%sketchCells^shuffle]
	if weak.count != 0 {
		times := weak.frequency()
		if n > 1 {
			times /= n // a sample of n requests competes with other samples as one request does
		}
		if !shouldDecay(times, random) {
			return nil
		}
		if weak.count -= min(n, weak.frequency()); weak.frequency() > 0 {
			return nil
		}
		if weak.count == listedBit {
			s.unlist(slices.IndexFunc(s.listed, func(k listedKey) bool { return s.cell(k.hash) == weak }))
		}
	}
	*weak = cell{fingerprint: fingerprint(h)}
	return weak
}

// list adds key, counted in c, to the list of frequent keys. If the list is full, key replaces the
// least frequent key, provided that its own count is higher.
func (s *sketch) list(c *cell, h uint64, key []byte) {
	if len(s.listed) == sketchListed {
		i, least := s.leastFrequent()
		if c.count <= least {
			s.floor = least
			return
		}
		s.cell(s.listed[i].hash).count &^= listedBit
		s.unlist(i)
	}
	c.count |= listedBit
	s.listed = slices.Grow(s.listed, 1)[:len(s.listed)+1]
	k := &s.listed[len(s.listed)-1]
	k.hash, k.key = h, append(k.key[:0], key...)
	if len(s.listed) == sketchListed {
		_, s.floor = s.leastFrequent()
	}
}

func (s *sketch) unlist(i int) {
	last := len(s.listed) - 1
	s.listed[i], s.listed[last] = s.listed[last], s.listed[i]
	s.listed = s.listed[:last]
	s.floor = 0
}

// leastFrequent returns the index and count of the listed key with the lowest count.
func (s *sketch) leastFrequent() (index int, times uint32) {
	times = listedBit
	for i, k := range s.listed {
		if t := s.frequency(k.hash); t < times {
			index, times = i, t
		}
	}
	return index, times
}

// clear removes all counts and keys.
func (s *sketch) clear() {
	*s = sketch{listed: s.listed[:0]}
}

// shouldDecay reports whether to decrement a count of n, which happens with probability 1.08^-n.
func shouldDecay(n, random uint32) bool {
	return n < uint32(len(decayThresholds)) && random < decayThresholds[n]
}

// decayThresholds[n] is the probability 1.08^-n, scaled by 2^32. Larger counts never decay.
var decayThresholds = makeDecayThresholds()

func makeDecayThresholds() (t [256]uint32) {
	p := uint64(1 << 32)
	for n := range t {
		t[n] = uint32(min(p, 1<<32-1))
		p = p * 100 / 108
	}
	return t
}
