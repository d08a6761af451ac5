package policy

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"unique"

	"github.com/gaissmai/bart"
	iradix "github.com/hashicorp/go-immutable-radix/v2"
)

// candidates holds the combinations at one place of the index: one list per Mode, by sortKey. The lists
// are immutable.
type candidates [Off + 1][]*combination

func (l *candidates) empty() bool { return len(l[Enforce])+len(l[Shadow])+len(l[Off]) == 0 }

func compareSortKeys(a, b *combination) int { return strings.Compare(a.sortKey, b.sortKey) }

// insert adds combinations of one rule.
func (l *candidates) insert(added []*combination) {
	list := &l[added[0].rule.Mode]
	if len(added) == 1 {
		i, _ := slices.BinarySearchFunc(*list, added[0], compareSortKeys)
		*list = slices.Concat((*list)[:i], added, (*list)[i:])
		return
	}
	*list = slices.Concat(*list, added)
	slices.SortStableFunc(*list, compareSortKeys)
}

// remove deletes all combinations of r.
func (l *candidates) remove(r *Rule) {
	l[r.Mode] = slices.DeleteFunc(slices.Clone(l[r.Mode]), func(c *combination) bool { return c.rule == r })
}

// group holds the combinations that share a scope, a shape and the values of its hashed fields. It is immutable
// once its view is shared. The shape says which of the fields is in use; a tree is zero while it is empty.
type group struct {
	scope unique.Handle[string] // empty for the default scope
	next  *group                // the groups that differ only in their scopes form a chain, sorted by scope

	all    candidates
	ranges rangeTree
	starts startTree
	packed []*packedList // beside ranges; only in the group of a shape that hashes no field

	generation uint64 // of the index that last changed ranges
	changes    int    // of ranges, in that generation
	private    bool   // whether that generation has its own copy of ranges
}

func (g *group) empty() bool {
	return g.all.empty() && g.ranges.isEmpty() && g.starts.isEmpty() && len(g.packed) == 0
}

// in returns the group of a scope in the chain that begins with g, or nil.
func (g *group) in(scope string) *group {
	for g != nil && g.scope.Value() != scope {
		g = g.next
	}
	return g
}

// replace returns a copy of the chain that begins with g, in which changed is the group of its scope. It leaves
// an empty group out. changed must not be shared yet.
func (g *group) replace(changed *group) *group {
	if g != nil && g.scope.Value() < changed.scope.Value() {
		first := *g
		first.next = g.next.replace(changed)
		return &first
	}
	if g != nil && g.scope == changed.scope {
		g = g.next
	}
	if changed.empty() {
		return g
	}
	changed.next = g
	return changed
}

// at returns the candidates at a place. g may be nil.
func (g *group) at(at *place) (found candidates) {
	switch {
	case g == nil:
	case at.searched == "":
		found = g.all
	case at.byRange && !g.ranges.isEmpty():
		found, _ = rangesIn(g.ranges).Get(at.network)
	case !at.byRange && !g.starts.isEmpty():
		found, _ = startsIn(g.starts).Get([]byte(at.start))
	}
	return found
}

// with returns a copy of g that has list at a place, for an index of the given generation. g may be nil.
func (g *group) with(at *place, list candidates, generation uint64) *group {
	next := *cmp.Or(g, &group{})
	switch {
	case at.searched == "":
		next.all = list
	case at.byRange:
		next.setRange(at.network, list, generation)
	case list.empty():
		starts, _, _ := startsIn(next.starts).Delete([]byte(at.start))
		next.starts = asStarts(starts)
	default:
		starts := iradix.New[candidates]()
		if !next.starts.isEmpty() {
			starts = startsIn(next.starts)
		}
		starts, _, _ = starts.Insert([]byte(at.start), list)
		next.starts = asStarts(starts)
	}
	return &next
}

// rangesPerChange is about how many ranges can be copied in the time of one persistent change.
const rangesPerChange = 64

// setRange stores list under network, or deletes network if list is empty. A persistent change copies
// several kilobytes, so a generation with many changes copies the whole table once, and then changes that.
func (g *group) setRange(network netip.Prefix, list candidates, generation uint64) {
	var table *bart.Table[candidates]
	if g.ranges.isEmpty() {
		table = &bart.Table[candidates]{}
	} else {
		table = rangesIn(g.ranges)
	}
	if g.generation != generation {
		g.generation, g.changes, g.private = generation, 0, false
	}
	if !g.private && g.changes > table.Size()/rangesPerChange {
		table, g.private = table.Clone(), true
	}
	g.changes++
	switch {
	case g.private && list.empty():
		table.Delete(network)
	case g.private:
		table.Insert(network, list)
	case list.empty():
		table = table.DeletePersist(network)
	default:
		table = table.InsertPersist(network, list)
	}
	g.ranges = asRanges(table)
}

// search calls visit with each list whose range contains the request's value of the searched field, or
// whose literal start begins it.
func (g *group) search(s *shape, p *lookup, visit func(candidates)) {
	switch {
	case s.byRange:
		network := p.network(s.searched)
		for _, l := range g.packed {
			if length, found := l.rule.ranges.Longest(network); found {
				var list candidates
				list[l.rule.Mode] = l.byLength[length : length+1]
				visit(list)
			}
		}
		if !g.ranges.isEmpty() {
			for _, list := range rangesIn(g.ranges).Supernets(network) {
				visit(list)
			}
		}
	case !g.starts.isEmpty():
		value := p.path
		if s.searched != attrEndpoint {
			value, _ = p.attr(s.searched)
		}
		startsIn(g.starts).Root().WalkPath(value, func(_ []byte, list candidates) (stop bool) {
			visit(list)
			return false
		})
	}
}
