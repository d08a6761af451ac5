package policy

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/urlpath"
)

// A path matches a pattern loosely if it matches after both are folded: decoded, divided into
// segments by the same urlpath.Reading, and put in ASCII lower case. The index holds a rule under its
// folded patterns too, so a loose lookup is an ordinary one with a folded path.

// foldedPatterns holds a pattern as each reading folds it. Equal patterns share a pointer.
type foldedPatterns [urlpath.Readings]*pattern

// maxStackPath is the length in bytes of the longest path that is folded without an allocation.
const maxStackPath = 2048

// foldAll returns the folded forms of p, or nil if they all equal p.
func (p *pattern) foldAll() *foldedPatterns {
	var all foldedPatterns
	distinct := []*pattern{p}
	for reading := range urlpath.Readings {
		form := p.fold(reading)
		if i := slices.IndexFunc(distinct, func(o *pattern) bool { return o.path == form.path }); i >= 0 {
			form = distinct[i]
		} else {
			distinct = append(distinct, form)
		}
		all[reading] = form
	}
	if len(distinct) == 1 {
		return nil
	}
	return &all
}

// fold returns p as reading folds it. It returns p itself if folding would drop the whole literal
// start, as in //**, or add or drop a wildcard, as in /%2A/* and /a;*.
func (p *pattern) fold(reading urlpath.Reading) *pattern {
	decoded, stars := urlpath.Decode(p.path), strings.Count(p.path, "*")
	path := string(toLower(reading.Append(nil, []byte(decoded))))
	if path == p.path {
		return p
	}
	folded := &pattern{method: p.method, path: path, literals: strings.Count(path, "/")}
	if p.exact() {
		return folded
	}
	folded.segments = strings.Split(path[1:], "/")
	folded.literals = slices.IndexFunc(folded.segments, isWildcard)
	if strings.HasPrefix(path, "/*") && !strings.HasPrefix(p.path, "/*") || strings.Count(decoded, "*") != stars || strings.Count(path, "*") != stars {
		return p
	}
	return folded
}

// toLower puts the ASCII letters of text in lower case, in place.
func toLower(text []byte) []byte {
	for i, c := range text {
		if c >= 'A' && c <= 'Z' {
			text[i] = c - 'A' + 'a'
		}
	}
	return text
}

// foldedBy returns the pattern as reading folds it.
func (p *pattern) foldedBy(reading urlpath.Reading) *pattern {
	if p.folded == nil {
		return p
	}
	return p.folded[reading]
}

// appendFolded appends those folded forms of p that all lacks. p may be nil.
func (p *pattern) appendFolded(all []*pattern) []*pattern {
	if p == nil || p.folded == nil {
		return all
	}
	for _, form := range p.folded {
		if !slices.Contains(all, form) {
			all = append(all, form)
		}
	}
	return all
}

// hasFolded reports whether an endpoint of the rule has other forms in the index.
func (r *Rule) hasFolded() bool {
	return !r.Exempt && slices.ContainsFunc(r.list(attrEndpoint), func(x condition) bool { return x.endpoint.folded != nil })
}

// resolveLoosely appends the Loose picks of p to picks, which has its exact picks from index first on.
func (v *View) resolveLoosely(p lookup, picks []Pick, first int) []Pick {
	path, end := p.path, len(picks)
	if !bytes.HasPrefix(path, []byte("/")) {
		return picks
	}
	var buf [maxStackPath]byte
	var winners [MaxScopes]Pick
	for reading := range urlpath.Distinct(path) {
		p.loose, p.reading = true, reading
		p.path = toLower(reading.Append(buf[:0], path))
		if v.folded == 0 && bytes.Equal(p.path, path) {
			continue
		}
		for _, won := range v.limits.resolve(&p, winners[:0]) {
			inScope := func(pick Pick) bool { return pick.Scope == won.Scope }
			var exact Pick
			if i := slices.IndexFunc(picks[first:end], inScope); i >= 0 {
				exact = picks[first+i]
			}
			rule, shadow := additional(won.Rule, exact.Rule), additional(won.Shadow, exact.Shadow)
			if i := slices.IndexFunc(picks[end:], inScope); i >= 0 {
				pick := &picks[end+i]
				pick.Rule, pick.Shadow = v.moreSpecific(*p.Request, pick.Rule, rule), v.moreSpecific(*p.Request, pick.Shadow, shadow)
			} else if rule != nil || shadow != nil {
				picks = append(picks, Pick{Scope: won.Scope, Rule: rule, Shadow: shadow, Loose: true})
			}
		}
	}
	return picks
}

// additional returns the winner of a loose lookup if it applies beside the exact winner, or else nil.
// A policy without ENDPOINT does not: it has matched exactly too, and lost.
func additional(loose, exact *Rule) *Rule {
	if loose == nil || loose == exact || loose.list(attrEndpoint) == nil {
		return nil
	}
	return loose
}

// moreSpecific returns the one that takes precedence of two rules that match req loosely. Either may be nil.
func (v *View) moreSpecific(req Request, a, b *Rule) *Rule {
	if a == nil || b == nil || a == b {
		return cmp.Or(a, b)
	}
	// Two readings have different winners. That is rare, so it may allocate.
	matching := slices.DeleteFunc(v.matchingLoosely(new(req)), func(c *combination) bool { return c.rule != a && c.rule != b })
	return best(matching, a.Mode, nil).rule
}

// matchingLoosely returns the combinations of limits and blocks that match req in any reading, by rank.
func (v *View) matchingLoosely(req *Request) (all []*combination) {
	p := v.lookup(req)
	path := p.path
	for reading := range urlpath.Distinct(path) {
		p.loose, p.reading = true, reading
		p.path = toLower(reading.Append(nil, path))
		all = append(all, v.limits.matching(p)...)
	}
	slices.SortStableFunc(all, compareSortKeys)
	return all
}

// AppendLooseEndpoint appends to dst the endpoint that selects the rule's bucket if the rule is in a
// Loose pick of req. Literal text gets the pattern's spelling. What matches a wildcard keeps its case,
// because it is often an ID.
func (r *Rule) AppendLooseEndpoint(dst []byte, req *Request) []byte {
	method, path := splitEndpoint(req.Endpoint)
	if method != nil {
		dst = append(append(dst, method...), ' ')
	}
	list := r.list(attrEndpoint)
	if len(list) > 1 && !slices.ContainsFunc(r.Per, func(name string) bool { return builtinName(name) == attrEndpoint }) {
		return append(dst, path...) // saves a search of the list, because no endpoint selects the bucket
	}
	var buf [maxStackPath]byte
	for reading := range urlpath.Readings {
		if p := list.bestFolded(reading, method, toLower(reading.Append(buf[:0], path))); p != nil {
			return p.appendFilled(dst, p.foldedBy(reading), reading.Append(buf[:0], path))
		}
	}
	return append(dst, path...)
}

// bestFolded returns the most specific endpoint of l that matches a folded path, or nil.
func (l conditionList) bestFolded(reading urlpath.Reading, method, path []byte) (best *pattern) {
	for i := range l {
		if p := l[i].endpoint; p.foldedBy(reading).matches(method, path) && (best == nil || p.ranks() < best.ranks()) {
			best = p
		}
	}
	return best
}

// appendFilled appends the path of p to dst. It replaces each wildcard by what that wildcard of folded,
// a folded form of p, matches in path.
func (p *pattern) appendFilled(dst []byte, folded *pattern, path []byte) []byte {
	if p.exact() {
		return append(dst, p.path...)
	}
	rest := folded.segments
	for _, segment := range p.segments {
		if !isWildcard(segment) {
			dst = append(append(dst, '/'), segment...)
			continue
		}
		literals := slices.IndexFunc(rest, isWildcard)
		skipped, _ := leadingSegments(path, literals)
		path = path[len(skipped):]
		if segment == anySegments {
			return append(dst, path...)
		}
		value, _ := leadingSegments(path, 1)
		dst = append(append(dst, '/'), strings.TrimSuffix(segment, "*")...)
		dst = append(dst, value[len(rest[literals]):]...) // the slash of value makes up for the *
		path, rest = path[len(value):], rest[literals+1:]
	}
	return dst
}
