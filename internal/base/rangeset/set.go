package rangeset

import (
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"sync"
)

// Set is an immutable set of ranges, which may lie within each other. Nil is the empty set.
type Set struct {
	pages    [][]Range // sorted and not empty; other versions of the set share them
	firsts   []Range   // of each page
	outers   []int     // for each page, the nearest earlier one with a range around its first, or -1
	count    int
	checksum uint64
	list     func() List
	text     func() string
}

// Len returns the number of ranges.
func (s *Set) Len() int {
	if s == nil {
		return 0
	}
	return s.count
}

// Checksum is the same for equal sets. It does not resist forgery.
func (s *Set) Checksum() uint64 {
	if s == nil {
		return 0
	}
	return s.checksum
}

// String describes the set in a few words.
func (s *Set) String() string {
	return fmt.Sprintf("(%d ranges, checksum %016x)", s.Len(), s.Checksum())
}

// Equal reports whether both sets have the same ranges.
func (s *Set) Equal(other *Set) bool {
	return s == other || s.Checksum() == other.Checksum() && s.Diff(other).Empty()
}

// Text is List.Text for a set that is not empty. It is computed once.
func (s *Set) Text() string { return s.text() }

// List returns the encoded ranges. They are computed once.
func (s *Set) List() List {
	if s == nil {
		return List{}
	}
	return s.list()
}

// All iterates over the ranges in their order.
func (s *Set) All() iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) { s.cursor(0).each(yield) }
}

// Longest returns the length of the longest prefix that contains network, which may be invalid.
func (s *Set) Longest(network netip.Prefix) (length int, found bool) {
	if s == nil || !network.IsValid() {
		return 0, false
	}
	r := Of(network)
	page := lastUpTo(s.firsts, &r)
	page, i := s.around(&r, page, lastUpTo(s.pages[page], &r))
	if page < 0 {
		return 0, false
	}
	return int(s.pages[page][i].length), true
}

// around returns the place of the narrowest range that contains r, or the page -1. It starts at the last range
// that is not after r, because any range around r contains that one too.
func (s *Set) around(r *Range, page, i int) (_, _ int) {
	for {
		if i = aroundInPage(s.pages[page], r, i); i >= 0 {
			return page, i
		}
		if page = s.outers[page]; page < 0 {
			return -1, 0
		}
		i = len(s.pages[page]) - 1
	}
}

func aroundInPage(page []Range, r *Range, i int) int {
	for i >= 0 && !page[i].contains(r) {
		if page[i].outer == 0 {
			return -1
		}
		i -= int(page[i].outer)
	}
	return i
}

// Within iterates over the parts of network that are in the set: itself, or else the ranges inside it.
func (s *Set) Within(network netip.Prefix) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		if _, covered := s.Longest(network); covered {
			yield(network)
			return
		}
		if s == nil || !network.IsValid() {
			return
		}
		r := Of(network)
		c := s.cursor(lastUpTo(s.firsts, &r))
		c.peek()
		c.rest = c.rest[lastUpTo(c.rest, &r):]
		if c.peek().compare(&r) < 0 {
			c.advance()
		}
		c.each(func(inner netip.Prefix) bool { return network.Overlaps(inner) && yield(inner) })
	}
}

// Intersect returns the addresses that are in both sets, as sorted ranges that do not overlap.
func (s *Set) Intersect(other *Set) (both []netip.Prefix) {
	if s.Len() > other.Len() {
		return other.Intersect(s)
	}
	for network := range outermost(s.All()) {
		both = slices.AppendSeq(both, outermost(other.Within(network)))
	}
	return both
}

func outermost(sorted iter.Seq[netip.Prefix]) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		var last netip.Prefix
		for network := range sorted {
			if last.Overlaps(network) {
				continue
			}
			if last = network; !yield(network) {
				return
			}
		}
	}
}

// pageSize is the usual number of ranges in a page. All but the last have half of it to twice as many.
const pageSize = 64

// builder makes a set of ranges and pages that come in their order.
type builder struct {
	set  *Set
	open []Range // these have no page yet
}

func (b *builder) add(r *Range) {
	if b.open = append(b.open, *r); len(b.open) == 2*pageSize {
		b.cut(pageSize)
	}
}

// cut makes a page of the first n open ranges.
func (b *builder) cut(n int) {
	page := slices.Clone(b.open[:n])
	b.open = slices.Delete(b.open, 0, n)
	for i := range page {
		page[i].outer = 0
		if outer := aroundInPage(page, &page[i], i-1); outer >= 0 {
			page[i].outer = uint8(i - outer)
		}
	}
	b.addPage(page)
}

func (b *builder) addPage(page []Range) {
	s, outer := b.set, -1
	if last := len(s.pages) - 1; last >= 0 {
		outer, _ = s.around(&page[0], last, len(s.pages[last])-1)
	}
	s.pages = append(s.pages, page)
	s.firsts = append(s.firsts, page[0])
	s.outers = append(s.outers, outer)
	s.count += len(page)
}

// reuse adds a page of another set, unless the open ranges are too few for a page of their own.
func (b *builder) reuse(page []Range) bool {
	if len(b.open) >= pageSize/2 {
		b.cut(len(b.open))
	}
	if len(b.open) > 0 || len(page) < pageSize/2 {
		return false
	}
	b.addPage(page)
	return true
}

func (b *builder) finish() *Set {
	if len(b.open) > 0 {
		b.cut(len(b.open))
	}
	s := b.set
	if s.count == 0 {
		return nil
	}
	s.list = sync.OnceValue(func() List { return diff(List{}.cursor(), s.cursor(0)).Added })
	s.text = sync.OnceValue(func() string { return s.List().Text() })
	return s
}
