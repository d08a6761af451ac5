package policy

import (
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// star returns the index of the segment that has the pattern's nth *, counted from 1, or -1. ** does not count.
func (p *pattern) star(n int) int {
	for i, segment := range p.segments {
		if isWildcard(segment) && segment != anySegments {
			if n--; n == 0 {
				return i
			}
		}
	}
	return -1
}

// starred returns what the nth * stands for in a matching path, in the form that all its spellings share.
func (p *pattern) starred(path []byte, n int) string {
	i := p.star(n)
	if i < 0 {
		return ""
	}
	before, _ := leadingSegments(path, i)
	segment, _ := leadingSegments(path[len(before):], 1)
	value := segment[len(p.segments[i]):] // the slash of segment makes up for the *
	return string(toLower([]byte(urlpath.Segment(string(value)))))
}

// segment is targetValue for path.n. Each form of the path that the rule matches has a value. They must agree,
// except that some may be empty, and that a%2Fb is a in one reading and a/b in another. The shorter one then counts.
func (r *Rule) segment(req *Request, n int) (value string, has bool, err error) {
	list := r.list(attrEndpoint)
	values := list.appendStarred(make([]string, 0, 4), req, n)
	if len(values) > 0 && len(req.Aliases) > 0 {
		// A pattern such as /*/** matches any alias, and would take another segment of it.
		list = slices.DeleteFunc(slices.Clone(list), func(x condition) bool { return x.endpoint.literals == 0 })
	}
	for i := range req.Aliases {
		values = list.appendStarred(values, req.as(&req.Aliases[i]), n)
	}
	slices.Sort(values)
	for _, other := range values {
		if value == "" {
			value = other
		} else if other != value && !strings.HasPrefix(other, value+"/") {
			err = invalidf("URI", "has an ambiguous path: the segment that a policy counts by may be %s or %s", quote(value), quote(other))
		}
	}
	return value, len(values) > 0, err
}

// appendStarred appends what the nth * stands for in each form of the request's path that an endpoint of l matches.
func (l conditionList) appendStarred(values []string, req *Request, n int) []string {
	method, path := splitEndpoint(req.Endpoint)
	if p := l.best(func(p *pattern) bool { return p.matches(method, path, false) }); p != nil {
		values = append(values, p.starred(path, n))
	}
	if !req.LoosePath {
		return values
	}
	var buf [maxStackPath]byte
	paths := foldedPaths{req: req}
	for folded, ok := paths.next(buf[:0]); ok; folded, ok = paths.next(buf[:0]) {
		p := l.bestFolded(paths.folding, method, toLower(folded))
		if p == nil {
			continue
		}
		if form := p.foldedBy(paths.reading); form.matchesPath(folded, true) {
			p = form // otherwise p itself has matched, with its final slash
		}
		values = append(values, p.starred(folded, n))
	}
	return values
}
