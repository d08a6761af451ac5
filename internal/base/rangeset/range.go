// Package rangeset holds long lists of IP ranges in a form that the garbage collector need not scan, and in which a
// change costs in proportion to its size. Its long loops yield to decisions.
package rangeset

import (
	"encoding/binary"
	"math"
	"math/bits"
	"net/netip"

	"github.com/rlserver/rlserver/internal/base/yield"
)

// Range is a netip.Prefix without its pointer. IPv4 sorts first, and a range before those within it.
type Range struct {
	high, low uint64 // the address; one of IPv4 is in the upper half of high
	length    uint8
	family    uint8 // 0 for IPv4, 1 for IPv6
	outer     uint8 // in a page: how many places earlier the next range around this one is, or 0
}

// Of converts a network, which must be valid and have no bits after its prefix.
func Of(network netip.Prefix) Range {
	b := network.Addr().As16()
	low := binary.BigEndian.Uint64(b[8:])
	if network.Addr().Is4() {
		return Range{high: low << 32, length: uint8(network.Bits())}
	}
	return Range{high: binary.BigEndian.Uint64(b[:]), low: low, length: uint8(network.Bits()), family: 1}
}

func (r *Range) prefix() netip.Prefix {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], r.high)
	binary.BigEndian.PutUint64(b[8:], r.low)
	if r.family == 0 {
		return netip.PrefixFrom(netip.AddrFrom4([4]byte(b[:])), int(r.length))
	}
	return netip.PrefixFrom(netip.AddrFrom16(b), int(r.length))
}

// before returns 1 if r sorts before o, and otherwise 0. It has no branch that a search could mispredict.
func (r *Range) before(o *Range) int {
	_, borrow := bits.Sub64(uint64(r.length), uint64(o.length), 0)
	_, borrow = bits.Sub64(r.low, o.low, borrow)
	_, borrow = bits.Sub64(r.high, o.high, borrow)
	_, borrow = bits.Sub64(uint64(r.family), uint64(o.family), borrow)
	return int(borrow)
}

func (r *Range) compare(o *Range) int { return o.before(r) - r.before(o) }

// contains is false even for r itself if r has bits after its prefix.
func (r *Range) contains(o *Range) bool {
	const all uint64 = math.MaxUint64
	return o.high&^(all>>r.length) == r.high && o.low&(all<<(128-r.length)) == r.low &&
		r.length <= o.length && r.family == o.family
}

// hash is part of the history's format.
func (r *Range) hash() (h uint64) {
	for _, part := range [...]uint64{uint64(r.family)<<8 | uint64(r.length), r.high, r.low} {
		high, low := bits.Mul64(^(h ^ part), 0x9e3779b97f4a7c15)
		h = high ^ low
	}
	return h
}

// lastUpTo returns the index of the last of the sorted ranges that is not after r, or else 0.
func lastUpTo(sorted []Range, r *Range) (i int) {
	for n := len(sorted); n > 1; {
		half := n >> 1
		i += half & (r.before(&sorted[i+half]) - 1)
		n -= half
	}
	return i
}

// pace yields in a loop whose steps take less time than reading the clock.
type pace struct {
	slice yield.Slice
	steps uint8
}

func (p *pace) step() {
	if p.steps++; p.steps == 0 {
		p.slice.Check()
	}
}
