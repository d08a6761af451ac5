package policy

import (
	"bytes"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// A path matches a pattern loosely if it matches after both are folded: decoded, divided into
// segments by the same urlpath.Reading, and put in ASCII lower case. The index holds a rule under its
// folded patterns too, so a loose lookup is an ordinary one with a folded path.

// foldedPatterns holds a pattern as each reading folds it. Equal patterns share a pointer.
type foldedPatterns [urlpath.Readings]*pattern

// maxStackPath is the length in bytes of the longest path that is folded without an allocation.
const maxStackPath = 2048

// usualPicks is how many scopes can match a folded path without an allocation.
const usualPicks = 16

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

// addLoosePicks is like resolveLoosely, but leaves no two picks with the same bucket.
func (m *matcher) addLoosePicks(p *lookup, picks []Pick, first int) []Pick {
	if m.folded == 0 && len(p.SentPaths) == 0 && urlpath.IsFolded(p.path) { // saves the usual path 5 % of its check
		return picks
	}
	end := len(picks)
	if picks = m.resolveLoosely(*p, picks, first); len(picks) == end {
		return picks
	}
	chargeOnce(p.Request, picks[first:end], picks[end:])
	return withoutEmpty(picks, first)
}

// resolveLoosely appends the Loose picks of p to picks, which has its exact picks from index first on.
// The winners for all folded paths apply, because a visitor could otherwise hide one behind another.
func (m *matcher) resolveLoosely(p lookup, picks []Pick, first int) []Pick {
	if !m.uses.endpoint {
		return picks
	}
	var buf [maxStackPath]byte
	var winners [usualPicks]Pick
	exact := p.path
	paths := foldedPaths{req: p.Request}
	for {
		folded, ok := paths.next(buf[:0])
		if !ok {
			return picks
		}
		p.loose, p.folding = true, paths.folding
		p.path = toLower(folded)
		if !m.mayAdd(&p, exact) {
			continue
		}
		for _, won := range m.limits.resolve(&p, winners[:0]) {
			won.Rule = p.additional(won.Rule, picks[first:])
			won.Shadow = p.additional(won.Shadow, picks[first:])
			if won.Loose = true; won.Rule != nil || won.Shadow != nil {
				picks = append(picks, won)
			}
		}
	}
}

// mayAdd reports whether a loose lookup can have other winners than that of the exact path.
func (m *matcher) mayAdd(p *lookup, exact []byte) bool {
	switch {
	case p.folding.sent:
		return true
	case p.folding.empty:
		return m.uses.wildcard
	}
	return m.folded > 0 || !bytes.Equal(p.path, exact)
}

// additional returns the winner of a loose lookup if it applies beside those of picks, or else nil. A policy
// without ENDPOINT has lost to the exact winner, so it applies only if the request may go to another path.
func (p *lookup) additional(won *Rule, picks []Pick) *Rule {
	if won == nil || won.list(attrEndpoint) == nil && !p.folding.sent {
		return nil
	}
	return unlessPicked(won, picks)
}

// matchingLoosely returns the combinations of limits and blocks that match any folded path of req, by rank.
func (m *matcher) matchingLoosely(req *Request) (all []*combination) {
	p := m.lookup(req)
	paths := foldedPaths{req: req}
	for folded, ok := paths.next(nil); ok; folded, ok = paths.next(nil) {
		p.loose, p.folding = true, paths.folding
		p.path = toLower(folded)
		all = append(all, m.matchingWithQuery(*p)...)
	}
	slices.SortStableFunc(all, compareSortKeys)
	return all
}

// CountsByEndpoint reports whether PER or FAIR has the endpoint. path.N does not count, because it reads all forms
// of the path itself.
func (r *Rule) CountsByEndpoint() bool {
	isEndpoint := func(name string) bool { return builtinName(name) == attrEndpoint }
	return slices.ContainsFunc(r.Per, isEndpoint) || slices.ContainsFunc(r.Fair, isEndpoint)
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
	filled, found := list.appendMatch(dst, method, req)
	for i := 0; !found && i < len(req.Aliases); i++ {
		filled, found = list.appendMatch(dst, method, req.as(&req.Aliases[i]))
	}
	if !found {
		return append(dst, path...)
	}
	return filled
}

// appendMatch appends the first folded path of req that an endpoint of l matches, in that endpoint's spelling.
func (l conditionList) appendMatch(dst, method []byte, req *Request) (_ []byte, found bool) {
	var buf, lower [maxStackPath]byte
	paths := foldedPaths{req: req}
	for folded, ok := paths.next(buf[:0]); ok; folded, ok = paths.next(buf[:0]) {
		if p := l.bestFolded(paths.folding, method, toLower(append(lower[:0], folded...))); p != nil {
			return p.appendFilled(dst, p.foldedBy(paths.reading), folded), true
		}
	}
	return nil, false
}

// bestFolded returns the most specific endpoint of l that matches a folded path, or nil.
func (l conditionList) bestFolded(f folding, method, path []byte) *pattern {
	return l.best(func(p *pattern) bool { return f.matches(p, method, path) })
}

// best returns the most specific endpoint of l that matches, or nil.
func (l conditionList) best(matches func(*pattern) bool) (best *pattern) {
	for i := range l {
		if p := l[i].endpoint; matches(p) && (best == nil || p.ranks() < best.ranks()) {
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

// folding says how a folded path was made.
type folding struct {
	reading urlpath.Reading
	empty   bool // it has kept its empty segments
	sent    bool // it comes from Request.SentPaths
}

// matches reports whether a method and a folded path in lower case match p.
func (f folding) matches(p *pattern, method, path []byte) bool {
	folded := p.foldedBy(f.reading)
	switch {
	case !f.empty:
		return folded.matches(method, path, false)
	case strings.HasSuffix(p.path, "/") && p.matches(method, path, false):
		return true // a router prefers /items/ to /items/*
	case !f.sent && folded.matches(method, path, false):
		return false // otherwise /api/** would apply to /api/login/, beside the policy for /api/login
	}
	return folded.matches(method, path, true)
}

// foldedPaths lists the folded forms of a request's path, and then of its SentPaths. A path has up to three
// in each reading: without its empty segments, with them, and with all but a final one. It is not an iter.Seq,
// because the buffer of next would then escape to the heap.
type foldedPaths struct {
	folding // of the last result of next

	req  *Request
	done int // the paths that have no form left
	step int // the forms of the current path that next has tried
}

// next appends the next form to buf, without changing its case. It returns false after the last one.
func (f *foldedPaths) next(buf []byte) ([]byte, bool) {
	const withoutEmpty, withEmpty, withoutFinal, forms = 0, 1, 2, 3
	for f.done <= len(f.req.SentPaths) {
		_, path := splitEndpoint(f.req.Endpoint)
		if f.done > 0 {
			path = f.req.SentPaths[f.done-1]
		}
		readings := int(urlpath.Distinct(path))
		form := f.step / readings
		if form == forms || !bytes.HasPrefix(path, []byte("/")) {
			f.done, f.step = f.done+1, 0
			continue
		}
		f.folding = folding{reading: urlpath.Reading(f.step % readings), empty: form != withoutEmpty, sent: f.done > 0}
		f.step++
		if form == withoutEmpty {
			folded := f.reading.Append(buf, path)
			if readings == 1 && len(folded) == len(path) && len(path) > 1 { // the usual path has no other form
				f.done, f.step = f.done+1, 0
			}
			return folded, true
		}
		folded := f.reading.AppendWithEmpty(buf, path)
		shorter, final := bytes.CutSuffix(folded, []byte("/"))
		switch inner := bytes.Contains(folded, []byte("//")); {
		case form == withEmpty && (inner || final):
			return folded, true
		case form == withoutFinal && inner && final:
			return shorter, true
		}
	}
	return nil, false
}

// Alias is another path of a request, such as /login for /api/login if the application is served below /api.
// Its fields mean what they do in a Request.
type Alias struct {
	Endpoint    []byte
	SentPaths   [][]byte
	UncleanPath bool
}

// as returns q with the path of alias.
func (q *Request) as(alias *Alias) *Request {
	other := *q
	other.Endpoint = alias.Endpoint
	other.SentPaths = alias.SentPaths
	other.UncleanPath = alias.UncleanPath
	other.Aliases = nil
	return &other
}

// addAliasPicks adds Loose picks to the other picks of req, which begin at index first. They have the policies
// that apply to an alias, unless they match the request's own path, which has then decided whether they apply.
// An exemption of one path thus lifts no policy that only another matches.
func (v *View) addAliasPicks(req *Request, picks []Pick, first int) []Pick {
	var added []Pick
	own := v.matcher.matchingWithQuery(*v.matcher.lookup(req))
	onlyNew := func(r *Rule) *Rule {
		if slices.ContainsFunc(own, func(c *combination) bool { return c.rule == r }) {
			return nil
		}
		return unlessPicked(unlessPicked(r, picks[first:]), added)
	}
	for i := range req.Aliases {
		for _, won := range v.Resolve(req.as(&req.Aliases[i]), nil) {
			if rule, shadow := onlyNew(won.Rule), onlyNew(won.Shadow); rule != nil || shadow != nil {
				added = append(added, Pick{Scope: won.Scope, Rule: rule, Shadow: shadow, Loose: true})
			}
		}
	}
	end := len(picks)
	for end > first && picks[end-1].Exempt != nil {
		end--
	}
	chargeOnce(req, picks[first:end], added)
	return withoutEmpty(slices.Insert(picks, end, added...), first)
}

// explainAliases returns an Explanation for each pick of req that only an alias adds.
func (v *View) explainAliases(req *Request) (all []Explanation) {
	if len(req.Aliases) == 0 {
		return nil
	}
	own := v.Resolve(req.as(&Alias{req.Endpoint, req.SentPaths, req.UncleanPath}), nil)
	for _, pick := range v.Resolve(req, nil) {
		if !pick.Loose || slices.Contains(own, pick) {
			continue
		}
		var matching []*combination
		for i := range req.Aliases {
			matching = append(matching, v.matcher.matchingLoosely(req.as(&req.Aliases[i]))...)
		}
		all = append(all, explainAdded(pick, matching,
			"it matches an alias of the path, and applies beside any policy that matches the path itself"))
	}
	return all
}
