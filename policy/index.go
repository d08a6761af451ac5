package policy

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/tidwall/btree"

	"github.com/rlserver/rlserver/internal/base/yield"
)

// index finds the combinations that may match a request, by tuple space search. Those of one scope that
// constrain the same fields in the same way have the same shape. For each shape, a lookup hashes the
// request's values and finds a group. If the shape has a range or a pattern, a prefix tree narrows the
// group down. The remaining candidates are compared with the request, so hash collisions are harmless.
// The cost grows with the number of shapes, not the number of policies.
type index struct {
	groups *btree.Map[uint64, *group]
	shapes []usedShape // sorted by scope; copied before a change

	generation uint64 // higher than that of every index from which this one was copied
}

// usedShape is a shape that combinations in the index have.
type usedShape struct {
	shape
	salt  uint64
	count int
	// only is the shape's single group if it hashes no field. That one is not in index.groups.
	only *group
}

func newIndex() index { return index{groups: &btree.Map[uint64, *group]{}} }

func (x *index) copy() index { return index{x.groups.Copy(), x.shapes, x.generation + 1} }

// placesOf sorts the combinations of one rule by place. A rule other than an exemption is also stored
// under its folded endpoints.
func placesOf(seed maphash.Seed, combinations []*combination) map[place][]*combination {
	all := make(map[place][]*combination, len(combinations))
	var slice yield.Slice
	for _, c := range combinations {
		slice.Check()
		forms := []*pattern{c.endpoint}
		if !c.rule.Exempt {
			forms = c.endpoint.appendFolded(forms)
		}
		for _, endpoint := range forms {
			at := c.place(seed, endpoint)
			if list := all[at]; len(list) == 0 || list[len(list)-1] != c {
				all[at] = append(list, c)
			}
		}
	}
	return all
}

// at returns the candidates at a place.
func (x *index) at(at *place) candidates {
	if i, found := x.findShape(&at.shape); found {
		return x.groupAt(&x.shapes[i], at.key).at(at)
	}
	return candidates{}
}

func (x *index) findShape(s *shape) (int, bool) {
	return slices.BinarySearchFunc(x.shapes, s, func(a usedShape, b *shape) int { return a.compare(b) })
}

// groupAt returns the group of shape s with the given key, or nil.
func (x *index) groupAt(s *usedShape, key uint64) *group {
	if !s.hashesFields() {
		return s.only
	}
	g, _ := x.groups.Get(key)
	return g
}

// update adds all combinations of one rule, or removes them. The index must not be shared yet.
func (x *index) update(seed maphash.Seed, combinations []*combination, add bool) {
	x.shapes = slices.Clone(x.shapes)
	var slice yield.Slice
	for at, placed := range placesOf(seed, combinations) {
		slice.Check()
		i, found := x.findShape(&at.shape)
		if !found {
			x.shapes = slices.Insert(x.shapes, i, usedShape{shape: at.shape, salt: at.salt(seed)})
		}
		s := &x.shapes[i]
		if add {
			s.count += len(placed)
		} else {
			s.count -= len(placed)
		}
		if placed[0].rule.ranges != nil {
			s.only = s.only.withPacked(placed[0], add)
			continue
		}
		g := x.groupAt(s, at.key)
		list := g.at(&at)
		if add {
			list.insert(placed)
		} else {
			list.remove(placed[0].rule)
		}
		switch g = g.with(&at, list, x.generation); {
		case !s.hashesFields():
			s.only = g
		case g.empty():
			x.groups.Delete(at.key)
		default:
			x.groups.Set(at.key, g)
		}
	}
	x.shapes = slices.DeleteFunc(x.shapes, func(s usedShape) bool { return s.count == 0 })
}

// group returns the group of shape s that may match the request, or nil.
func (x *index) group(s *usedShape, p *lookup) (g *group) {
	if key, ok := p.groupKey(s); ok {
		g = x.groupAt(s, key)
	}
	return g
}

// resolve appends the winners of each scope for the path of p.
func (x *index) resolve(p *lookup, picks []Pick) []Pick {
	var buf [2][usualTies]*combination
	rules, shadows := buf[0][:0], buf[1][:0]
	for i := range x.shapes {
		s := &x.shapes[i]
		g := s.only
		if g == nil {
			g = x.group(s, p)
		}
		switch {
		case g == nil:
		case s.searched == "":
			rules = p.keepBest(rules, g.all[Enforce], s.scope)
			if len(g.all[Shadow]) > 0 {
				shadows = p.keepBest(shadows, g.all[Shadow], s.scope)
			}
		default:
			g.search(&s.shape, p, func(list candidates) {
				rules = p.keepBest(rules, list[Enforce], s.scope)
				shadows = p.keepBest(shadows, list[Shadow], s.scope)
			})
		}
		if i+1 < len(x.shapes) && x.shapes[i+1].scope == s.scope || len(rules)+len(shadows) == 0 {
			continue
		}
		picks = append(picks, Pick{Scope: scopeName(s.scope), Rule: winningRule(rules), Shadow: winningRule(shadows)})
		rules, shadows = rules[:0], shadows[:0]
	}
	return picks
}

// matching returns all combinations that match the request, sorted by scope, then by rank, narrower
// ranges first, and then by name. One that is stored under several forms of its endpoint may repeat.
func (x *index) matching(p *lookup) (all []*combination) {
	for i := range x.shapes {
		s := &x.shapes[i]
		add := func(list candidates) {
			for _, c := range slices.Concat(list[:]...) {
				if c.rule.Scope == s.scope && c.matches(p) {
					all = append(all, c.exact(p))
				}
			}
		}
		if g := x.group(s, p); g != nil {
			add(g.all)
			g.search(&s.shape, p, add)
		}
	}
	slices.SortFunc(all, func(a, b *combination) int {
		return cmp.Or(strings.Compare(a.rule.Scope, b.rule.Scope), strings.Compare(a.rank(), b.rank()),
			cmp.Compare(a.freeBits(), b.freeBits()), compareSortKeys(a, b), cmp.Compare(a.number, b.number))
	})
	return all
}
