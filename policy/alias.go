package policy

import "slices"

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
