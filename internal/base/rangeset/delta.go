package rangeset

import (
	"net/netip"

	"github.com/rlserver/rlserver/internal/base/wire"
)

// Delta is a change of a set. A range that is in both lists is added.
type Delta struct{ Removed, Added List }

// Empty reports whether d names no range.
func (d Delta) Empty() bool { return d.Removed.count+d.Added.count == 0 }

// Reverse returns the change that takes d back.
func (d Delta) Reverse() Delta { return Delta{d.Added, d.Removed} }

// Append encodes d.
func (d Delta) Append(b []byte) []byte { return d.Added.append(d.Removed.append(b)) }

// ReadDelta decodes the output of Append, and refers to its bytes. It does not read the ranges.
func ReadDelta(r *wire.Reader) Delta { return Delta{readList(r), readList(r)} }

// Diff returns the change from s to next. It skips the pages that they share.
func (s *Set) Diff(next *Set) Delta {
	if s == nil || next == nil {
		return Delta{s.List(), next.List()}
	}
	return diff(s.cursor(0), next.cursor(0))
}

// DiffList returns the change from s to the ranges of next.
func (s *Set) DiffList(next List) Delta {
	if s == nil {
		return Delta{Added: next}
	}
	return diff(s.cursor(0), next.cursor())
}

func diff(old, next *cursor) Delta {
	var removed, added encoder
	for {
		switch a, b := old.peek(), next.peek(); {
		case a == nil && b == nil:
			return Delta{removed.list, added.list}
		case a == b:
			old.skipPage()
			next.skipPage()
		case precedes(a, b):
			removed.add(old.advance())
		case precedes(b, a):
			added.add(next.advance())
		default:
			old.advance()
			next.advance()
		}
	}
}

// Apply returns s with a change. It copies only the pages that change, and the table of pages.
func (s *Set) Apply(d Delta) *Set {
	if d.Empty() {
		return s
	}
	b := builder{set: &Set{checksum: s.Checksum()}}
	old := s.cursor(0)
	removed, added := d.Removed.cursor(), d.Added.cursor()
	for {
		r := old.peek()
		switch {
		case precedes(added.peek(), r):
			b.set.checksum += added.peek().hash()
			b.add(added.advance())
		case r == nil:
			return b.finish()
		case precedes(removed.peek(), r):
			removed.advance()
		case old.pagePrecedes(added.peek()) && old.pagePrecedes(removed.peek()) && b.reuse(old.rest):
			old.skipPage()
		case precedes(r, added.peek()) && precedes(r, removed.peek()):
			b.add(old.advance())
		default:
			b.set.checksum -= old.advance().hash()
		}
	}
}

// precedes orders the results of peek, of which nil is the last.
func precedes(a, b *Range) bool { return a != nil && (b == nil || a.before(b) == 1) }

// cursor reads sorted ranges page by page.
type cursor struct {
	nextPage func() []Range // nil after an empty result
	rest     []Range        // of the current page
	size     int            // of the current page
	pace     pace
}

func (s *Set) cursor(page int) *cursor {
	return &cursor{nextPage: func() []Range {
		if s == nil || page == len(s.pages) {
			return nil
		}
		page++
		return s.pages[page-1]
	}}
}

// peek returns the current range, or nil at the end.
func (c *cursor) peek() *Range {
	if len(c.rest) > 0 {
		return &c.rest[0]
	}
	return c.turnPage()
}

func (c *cursor) turnPage() *Range {
	if c.nextPage == nil {
		return nil
	}
	c.rest = c.nextPage()
	if c.size = len(c.rest); c.size == 0 {
		c.nextPage = nil
		return nil
	}
	return &c.rest[0]
}

// advance passes the result of peek, and returns it. It is valid until the next peek.
func (c *cursor) advance() *Range {
	c.pace.step()
	r := &c.rest[0]
	c.rest = c.rest[1:]
	return r
}

func (c *cursor) skipPage() {
	c.pace.step()
	c.rest = nil
}

// pagePrecedes reports whether c is at the start of a page that ends before r.
func (c *cursor) pagePrecedes(r *Range) bool {
	return len(c.rest) == c.size && precedes(&c.rest[c.size-1], r)
}

func (c *cursor) each(yield func(netip.Prefix) bool) {
	for c.peek() != nil {
		if !yield(c.advance().prefix()) {
			return
		}
	}
}
