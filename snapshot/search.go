package snapshot

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// A key may contain the bytes of a valid section, so a right checksum does not prove that a section
// after damage is real. This file finds all that look valid, and then decides which to believe.
// DESIGN.md has the rules.

// run is a series of sections with right checksums and nothing between them.
type run struct {
	from, to     int           // bounds in search.data
	sections     []sectionInfo // only those of slots
	marks        int           // number of the other sections
	low, high    int64         // the range of their order; see damagedFile.order
	varied       bool          // they differ in slot or time
	clean, ended bool          // the run has the clean section; it has the end section, and ends the file
}

// search looks for sections in the rest of a file. data starts with an unreadable section or header.
type search struct {
	*checksums

	file  *damagedFile
	start int64  // position of data in the file
	heads Reader // decodes the beginning of sections
}

const sumSize = 4 // bytes of a section's checksum

// frame returns the bounds of the payload that a section at the given position declares. They may
// exceed the data.
func (s *search) frame(at int) (from, to int, ok bool) {
	if at >= len(s.data) || s.data[at] < kindHeader || s.data[at] > kindSlot3 {
		return 0, 0, false
	}
	length, size := binary.Uvarint(s.data[at+1:])
	if size <= 0 || length > maxSection {
		return 0, 0, false
	}
	return at + 1 + size, at + 1 + size + int(length), true
}

// verified reports whether data[from:to] is followed by its checksum as a payload of the given kind.
func (s *search) verified(kind byte, from, to int) bool {
	return from <= to && to-from <= maxSection && to+sumSize <= len(s.data) &&
		binary.LittleEndian.Uint32(s.data[to:]) == s.of(kind, from, to)
}

// runs returns all runs, in the order of the file.
func (s *search) runs() (all []*run) {
	for at := 1; at < len(s.data); at++ {
		if _, _, ok := s.frame(at); !ok {
			continue
		}
		r := run{from: at, to: at}
		for s.extend(&r) {
		}
		if r.to > at {
			all = append(all, new(r))
			at = r.to
		}
	}
	return all
}

// extend adds the section that follows r to it, and reports whether there is a valid one.
func (s *search) extend(r *run) bool {
	from, to, ok := s.frame(r.to)
	if !ok || !s.verified(s.data[r.to], from, to) {
		return false
	}
	switch s.data[r.to] {
	case kindHeader:
		return false
	case kindClean:
		r.clean = true
		r.marks++
	case kindEnd:
		r.ended = to+sumSize == len(s.data)
		r.marks++
	default:
		if s.heads.readHead(&decoder{wire.NewReader(s.data[from:to])}) != nil {
			return false
		}
		info := infoOf(&s.heads.slot, s.start+int64(r.to), s.start+int64(to+sumSize))
		r.add(info, s.file.order(info))
	}
	r.to = to + sumSize
	return true
}

func (r *run) add(info sectionInfo, order int64) {
	if len(r.sections) == 0 {
		r.low, r.high = order, order
	}
	r.sections = append(r.sections, info)
	r.low, r.high = min(r.low, order), max(r.high, order)
	r.varied = r.varied || info.slot != r.sections[0].slot || info.written != r.sections[0].written
}

// credible returns the runs that do not look like a part of a key. Their order must be at least low,
// and at most high unless the damage before them has a known length.
func (s *search) credible(runs []*run, low, high int64) (kept []*run) {
	at, afterKept := 0, true
	for len(runs) > 0 {
		inside, adjacent := s.skipDamaged(at, runs)
		if inside == len(runs) {
			break
		}
		r := runs[inside]
		runs = runs[inside+1:]
		likely := adjacent && afterKept || r.varied && r.high <= high
		afterKept = r.ended || likely && len(r.sections) > 0 && r.low >= low
		if afterKept {
			kept = append(kept, r)
		}
		at = r.to
	}
	return kept
}

// skipDamaged passes over the damaged sections from the given position on, as far as their ends are
// known. It returns how many of the runs lie inside them, and whether the next run follows directly.
func (s *search) skipDamaged(at int, runs []*run) (inside int, adjacent bool) {
	const lookAhead = 8 // runs to try as the end of a section whose length may be wrong
	for inside < len(runs) {
		for i, r := range runs[inside:min(inside+lookAhead, len(runs))] {
			if r.from == at || s.endsAt(at, r.from) {
				return inside + i, true
			}
		}
		end, ok := s.declaredEnd(at, runs[inside:])
		if !ok {
			break
		}
		for ; inside < len(runs) && runs[inside].from < end; inside++ {
			if s.endsAt(at, runs[inside].from) {
				return inside, true
			}
		}
		at = end
	}
	return inside, false
}

// endsAt reports whether data[at:end] is a slot section in which only the kind or the length is damaged.
func (s *search) endsAt(at, end int) bool {
	const longestLength = 3 // bytes that encode maxSection
	for from := at + 2; from <= at+1+longestLength; from++ {
		if to := end - sumSize; s.verified(kindSlot, from, to) || s.verified(kindSlot2, from, to) || s.verified(kindSlot3, from, to) {
			return true
		}
	}
	return false
}

// declaredEnd returns the end of a damaged slot section, if its beginning is valid and the following
// runs do not contradict its length.
func (s *search) declaredEnd(at int, runs []*run) (end int, ok bool) {
	from, to, ok := s.frame(at)
	if !ok || !isSlot(s.data[at]) {
		return 0, false
	}
	end = to + sumSize
	next, _ := slices.BinarySearchFunc(runs, end, func(r *run, end int) int { return cmp.Compare(r.from, end) })
	if next > 0 && (runs[next-1].to >= end && end <= len(s.data) || runs[next-1].ended) {
		return 0, false
	}
	s.heads.format = formatOf(s.data[at])
	return end, s.heads.readUpToRecords(&decoder{wire.NewReader(s.data[from:min(to, len(s.data))])}) == nil
}

// maxRuns bounds the work for a file that is damaged all over. Shorter runs are lost.
const maxRuns = 1 << 16

// inOrder returns those runs whose order agrees with their position in the file. Of two that
// contradict each other, the longer one stays. The run that ends the file always stays.
func inOrder(runs []*run) (kept []*run) {
	slices.SortStableFunc(runs, func(a, b *run) int { return cmp.Compare(b.weight(), a.weight()) })
	for _, r := range runs[:min(len(runs), maxRuns)] {
		i, _ := slices.BinarySearchFunc(kept, r.from, func(r *run, at int) int { return cmp.Compare(r.from, at) })
		if (i == 0 || kept[i-1].high <= r.low) && (i == len(kept) || kept[i].admits(r)) {
			kept = slices.Insert(kept, i, r)
		}
	}
	return kept
}

func (r *run) weight() int {
	if r.ended {
		return r.to // more than any other
	}
	return r.to - r.from
}

// admits reports whether the order allows earlier to precede r.
func (r *run) admits(earlier *run) bool { return len(r.sections) == 0 || earlier.high <= r.low }

// checksums calculates the checksum of any part of data in nearly constant time. A search for sections
// needs one for each byte that could start a section, and keys can consist of such bytes.
//
// A CRC is linear: that of a part follows from those of the two prefixes that end at its bounds.
type checksums struct {
	data     []byte
	prefixes []uint32   // prefixes[i] is the CRC of the first i*prefixStep bytes
	powers   [21]uint32 // powers[i] advances a CRC by 1<<i bytes; enough for maxSection
}

const prefixStep = 256

func newChecksums(data []byte) *checksums {
	c := &checksums{data: data, prefixes: make([]uint32, 1+len(data)/prefixStep)}
	for i := range len(data) / prefixStep {
		c.prefixes[i+1] = crc32.Update(c.prefixes[i], castagnoli, data[i*prefixStep:][:prefixStep])
	}
	c.powers[0] = 1 << (31 - 8) // the polynomial x^8; the highest bit stands for x^0
	for i := range len(c.powers) - 1 {
		c.powers[i+1] = multiply(c.powers[i], c.powers[i])
	}
	return c
}

// of returns checksum(kind, data[from:to]). The part may have at most maxSection bytes.
func (c *checksums) of(kind byte, from, to int) uint32 {
	if to-from <= 2*prefixStep {
		return checksum(kind, c.data[from:to])
	}
	sum := checksum(kind, nil) ^ c.prefix(from)
	for i, power := range c.powers {
		if (to-from)>>i&1 == 1 {
			sum = multiply(sum, power)
		}
	}
	return sum ^ c.prefix(to)
}

func (c *checksums) prefix(n int) uint32 {
	return crc32.Update(c.prefixes[n/prefixStep], castagnoli, c.data[n-n%prefixStep:n])
}

// multiply returns the product of two polynomials, modulo that of CRC-32C.
func multiply(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b * (a >> 31)
		b = b>>1 ^ crc32.Castagnoli*(b&1)
	}
	return product
}
