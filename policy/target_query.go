package policy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// A visitor chooses the query, so a condition on it can only add policies and raise the price. A request is first
// resolved without its query. It is then resolved once more for each set of parameters that some policy's conditions
// name, with just those as attributes. So no further parameter can hide a policy.

func (q *Request) hasQuery() bool { return strings.IndexByte(q.Target, '?') >= 0 }

// query returns the request's query, or an error if no parameter can be read from it.
func (q *Request) query() (string, error) {
	if fragment := strings.IndexByte(q.Target, '#'); fragment >= 0 && !strings.Contains(q.Target[:fragment], "?") {
		return "", invalidf("URI", "must have no # in its path if a policy reads the query, because some applications take it for a ?")
	}
	query := urlpath.Query(q.Target)
	if len(query) > urlpath.MaxQuery {
		return "", fmt.Errorf("URI: %w", urlpath.ErrLongQuery)
	}
	return query, nil
}

// parameter returns the value of a parameter of the query, given a result of urlpath.FoldName.
func (q *Request) parameter(name string) (value string, found bool, err error) {
	query, err := q.query()
	if err != nil {
		return "", false, err
	}
	value, found, problem := urlpath.Parameter(query, name)
	if problem != "" {
		return "", false, invalidf("URI", "must have one clear value for the parameter %s, which %s", quote(name), problem)
	}
	return value, found, nil
}

// readerKey sorts the rules with conditions on the query by one of their parameters, and then by all of them.
func (r *Rule) readerKey(parameter string) string {
	return parameter + " " + strings.Join(r.queryAttrs, ",") + " "
}

// reader returns the first rule with a condition on a parameter whose readerKey is not below from, or nil.
func (m *matcher) reader(parameter, from string) (first *Rule) {
	rulesIn(m.readers).Ascend(from, func(key string, r *Rule) bool {
		if name, _, _ := strings.Cut(key, " "); name == parameter {
			first = r
		}
		return false
	})
	return first
}

// namedParameters returns the parameters of the request's query on which policies have conditions.
func (m *matcher) namedParameters(req *Request) (names []string) {
	if !m.readsQuery || !req.hasQuery() {
		return nil
	}
	for name := range urlpath.Parameters(urlpath.Query(req.Target)) {
		if m.reader(name, name) != nil && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// queryVariants returns a result of withParameters for each set of parameters that may add a policy. One may repeat.
func (m *matcher) queryVariants(req *Request) (all []*Request) {
	for _, name := range m.namedParameters(req) {
		for r := m.reader(name, name); r != nil; r = m.reader(name, r.readerKey(name)+lastKey) {
			all = append(all, r.withParameters(req))
		}
	}
	return all
}

// withParameters returns a copy of req that has the parameters of the rule's conditions as attributes. Of two
// attributes with the same name, the first one counts.
func (r *Rule) withParameters(req *Request) *Request {
	with := *req
	for _, attr := range r.queryAttrs {
		if value, found, _ := req.parameter(parameterOf(attr)); found {
			with.Attrs = append(slices.Clip(with.Attrs), RequestAttr{[]byte(attr), []byte(value)})
		}
	}
	return &with
}

// resolvePath is Resolve without the query, the exemptions and the aliases.
func (m *matcher) resolvePath(p *lookup) []Pick {
	picks := m.limits.resolve(p, nil)
	if p.LoosePath {
		return m.addLoosePicks(p, picks, 0)
	}
	return picks
}

// addQueryPicks appends the picks that the query adds to the others of req, which begin at index first.
func (m *matcher) addQueryPicks(req *Request, picks []Pick, first int) []Pick {
	end := len(picks)
	for _, variant := range m.queryVariants(req) {
		for _, won := range m.resolvePath(m.lookup(variant)) {
			won.Rule = unlessPicked(won.Rule, picks[first:])
			won.Shadow = unlessPicked(won.Shadow, picks[first:])
			picks = append(picks, won)
		}
	}
	chargeOnce(req, picks[first:end], picks[end:])
	return withoutEmpty(picks, first)
}

// matchingWithQuery returns the combinations of limits and blocks that match with or without the query. They may repeat.
func (m *matcher) matchingWithQuery(p lookup) []*combination {
	all := m.limits.matching(&p)
	for _, p.Request = range m.queryVariants(p.Request) {
		all = append(all, m.limits.matching(&p)...)
	}
	return all
}

// explainQuery returns an Explanation for each pick that the query adds, before exemptions.
func (m *matcher) explainQuery(p *lookup) (all []Explanation) {
	own := m.resolvePath(p)
	for _, pick := range m.addQueryPicks(p.Request, slices.Clone(own), 0) {
		if unlessPicked(pick.Rule, own) == nil && unlessPicked(pick.Shadow, own) == nil {
			continue
		}
		all = append(all, explainAdded(pick, m.matchingLoosely(p.Request),
			"it matches the query, and applies beside any policy that matches without the query"))
	}
	return all
}

// CheckQuery returns an error if a condition on the query would decide whether a policy applies to req, and
// applications may disagree on that parameter or the query is too long. Refuse such a request. Call it after Recognize.
func (v *View) CheckQuery(req *Request) error {
	if !v.matcher.readsQuery || req.Target == "" {
		return nil
	}
	return v.matcher.checkQuery(req)
}

func (m *matcher) checkQuery(req *Request) (err error) {
	unclear := func(name string) bool {
		_, _, err := req.parameter(name)
		return err != nil
	}
	if _, unreadable := req.query(); unreadable != nil || slices.ContainsFunc(m.namedParameters(req), unclear) {
		rulesIn(m.readers).Scan(func(_ string, r *Rule) bool {
			err = m.checkReader(r, req)
			return err == nil
		})
	}
	return err
}

// checkReader is CheckQuery for one rule.
func (m *matcher) checkReader(r *Rule, req *Request) error {
	applies := m.mayApply(r, req)
	for i := range req.Aliases {
		applies = applies || m.mayApply(r, req.as(&req.Aliases[i]))
	}
	for _, attr := range r.queryAttrs {
		if _, sent := req.attr(attr); sent || !applies {
			continue
		}
		if _, _, err := req.parameter(parameterOf(attr)); err != nil {
			return err
		}
	}
	return nil
}

// mayApply reports whether r is enforced for req, apart from its conditions on the query and from precedence.
func (m *matcher) mayApply(r *Rule, req *Request) bool {
	p := m.lookup(req)
	for _, list := range r.lists {
		matches := slices.Contains(r.queryAttrs, list[0].field) || list.matches(p)
		if !matches && list[0].field == attrEndpoint && req.LoosePath {
			_, matches = list.appendMatch(nil, p.method, req)
		}
		if !matches {
			return false
		}
	}
	return r.Mode == Enforce && r.appliesTo(req) && (r.HasPrice || liftedBy(m.appendExemptions(p, nil), r) == nil)
}
