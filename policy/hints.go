package policy

import (
	"fmt"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// A hint is a warning about a policy that is right in some setups, mostly if the application sends an attribute.

func (r *Rule) hint(word, value, text string) Warning {
	w := r.warning(word, text)
	w.Hint, w.value = true, value
	return w
}

// findHints returns the hints about the rule's names and endpoints.
func (r *Rule) findHints() (all []Warning) {
	add := func(word, name, advice string) {
		if advice != "" && nameTypo(name) == "" {
			all = append(all, r.hint(word, name, fmt.Sprintf("%s %s %s%s", word, quote(name), needsAttribute, advice)))
		}
	}
	for _, list := range r.lists {
		if list[0].isAttr() {
			add("ATTR", list[0].field, r.attrHint(list[0].field))
			all = append(all, r.plusHints(list)...)
		}
	}
	for _, name := range r.Per {
		add("PER", name, r.perHint(name))
	}
	if parameterOf(r.Cost) != "" || starOf(r.Cost) > 0 {
		all = append(all, r.hint("COST", "", fmt.Sprintf(
			"COST %s reads only an ATTR of this name, because a visitor must not choose its cost; use prices", quote(r.Cost))))
	}
	return append(all, r.endpointHints()...)
}

// plusHints returns a hint about the first value of a parameter that may have a + in place of a space.
func (r *Rule) plusHints(list conditionList) []Warning {
	if parameterOf(list[0].field) == "" {
		return nil
	}
	for _, x := range list {
		if strings.Contains(x.text, "+") && x.typo() == "" {
			return []Warning{r.hint(x.word(), x.text, fmt.Sprintf(
				"%s %s matches only a + that is sent as %%2B; did you mean %s?", x.word(), quote(x.text), quote(urlpath.DecodeLeniently(x.text))))}
		}
	}
	return nil
}

// endpointHints returns a hint about the first endpoint that needs one.
func (r *Rule) endpointHints() []Warning {
	list := r.list(attrEndpoint)
	for _, x := range list {
		// Beside other endpoints, /login.* is the way to name /login.json.
		if start, found := strings.CutSuffix(x.text, ".*"); found && len(list) == 1 && x.typo() == "" {
			return []Warning{r.hint("ENDPOINT", x.text, fmt.Sprintf(
				"ENDPOINT %s is no regular expression, so it needs the dot; did you mean %s?", quote(x.text), quote(start+"*/**")))}
		}
		for _, part := range r.perTarget {
			if part.star > 0 && x.endpoint.star(part.star) < 0 {
				return []Warning{r.hint("ENDPOINT", x.text, fmt.Sprintf(
					"ENDPOINT %s has no * for PER %s, which is therefore empty in all its requests", quote(x.text), part.name))}
			}
		}
	}
	return nil
}

func (r *Rule) attrHint(name string) string {
	switch {
	case parameterOf(name) != "" && r.Exempt:
		return "the query selects no exemption, because a visitor chooses it"
	case parameterOf(name) != "" && r.HasPrice && r.Price == 0:
		return "the query selects no lower price, because a visitor chooses it"
	case namesEndpoint(name), strings.HasPrefix(name, pathPrefix):
		return `write the method and the path in ENDPOINT, such as "GET /**"`
	}
	return nameHint(name)
}

func (r *Rule) perHint(name string) string {
	switch {
	case r.FromTarget(name):
		return ""
	case strings.HasPrefix(strings.ToLower(name), pathPrefix):
		return "path.1 needs an ENDPOINT with a *, path.2 one with two, and so on; ** does not count"
	case namesEndpoint(name):
		return "PER endpoint counts by the method and the path, and PER path.1 by the first * of ENDPOINT"
	}
	return nameHint(name)
}

func namesEndpoint(name string) bool {
	return isOneOf(input.WithoutSeparators(name),
		"method", "httpmethod", "requestmethod", "verb", "path", "requestpath", "uri", "requesturi", "url", "route")
}

// nameHint returns our spelling for a name that proxies and other limiters use, or "".
func nameHint(name string) string {
	plain := input.WithoutSeparators(name)
	kind, _, _ := strings.Cut(plain, ".")
	switch {
	case name == address.Attr, isIP(name), parameterOf(name) != "":
		return ""
	case isOneOf(plain, "address", "addr", "ipaddr", "ipaddress", "ip.src", "clientip", "clientaddress", "sourceip", "srcip",
		"remoteip", "remoteaddr", "remoteaddress", "binaryremoteaddr", "realip", "xrealip", "xforwardedfor"),
		input.Nearest(name, address.Attr) != "":
		return "the visitor's IP address is named address"
	case isOneOf(plain, "hostname", "httphost", "servername", "authority"):
		return "the host that the visitor asks for is named host"
	case isOneOf(kind, "query", "querystring", "args", "param", "params"),
		strings.HasPrefix(name, "arg_"), strings.HasPrefix(name, "query_"), strings.HasPrefix(name, "query-"):
		return "the parameter q of the query is named query.q"
	}
	return ""
}

// queryHints warns if c has a condition on the query, and seems meant to replace a lower limit or a higher price.
func (s *search) queryHints(c *combination) []Warning {
	r := c.rule
	limitOrPrice := c.role == roleLimit || c.role == rolePrice
	if r.queryAttrs == nil || !limitOrPrice {
		return nil
	}
	for _, other := range s.overlapping(c, r.Scope, c.below(), c.role) {
		if o := other.rule; o.queryAttrs == nil && (o.Price > r.Price || o.Window == r.Window && o.allowsLess(r)) {
			return []Warning{r.hint("ATTR", "", fmt.Sprintf(
				"a visitor chooses the query, so it cannot select a higher limit or a lower price: policy %s still applies", o.Name))}
		}
	}
	return nil
}
