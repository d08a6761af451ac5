package policy

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// maxTypos limits a policy's warnings about the values of one list.
const maxTypos = 10

// findTypos returns a warning for each value that requests are unlikely to match. These values are not
// errors, because an application may really send them.
func (r *Rule) findTypos() (all []Warning) {
	add := func(word, value, advice string) {
		if advice != "" {
			w := r.warning(word, fmt.Sprintf("%s %s %s", word, quote(value), advice))
			w.value = value
			all = append(all, w)
		}
	}
	for _, list := range r.lists {
		if list[0].isAttr() {
			add("ATTR", list[0].field, nameTypo(list[0].field))
		}
		word, enough := list[0].word(), len(all)+maxTypos
		var slice yield.Slice
		for i := 0; i < len(list) && len(all) < enough; i++ {
			slice.Check()
			x := &list[i]
			if x.endpoint != nil {
				add(word, x.text, x.endpoint.methodTypo())
			}
			add(word, x.text, x.typo())
		}
	}
	for _, name := range r.Per {
		add("PER", name, perTypo(name))
	}
	return all
}

// typosFor returns, by scope, the typo warnings of policies that might match the request if they were
// corrected. It adds no more policies to a scope that has 10 warnings (maxNear).
func (s *survey) typosFor(p *lookup) map[string][]Warning {
	all := map[string][]Warning{}
	for _, r := range s.withTypos {
		scope := r.homeScope()
		if len(all[scope]) >= maxNear {
			continue
		}
		if _, n := r.misses(p, ""); n > 0 && n <= len(r.typos) {
			all[scope] = append(all[scope], r.typos...)
		}
	}
	return all
}

// The ...Typo functions below each check one value of a policy for a likely typing mistake. They
// return the advice for a warning, or "" if the value looks right.

func (x *condition) typo() string {
	switch {
	case x.endpoint != nil:
		return x.endpoint.pathTypo()
	case x.field == attrTier:
		return exactTypo("TIER", x.text)
	case parameterOf(x.field) != "" && hasEscape(x.text):
		return "is compared with the decoded value; did you mean " + quote(urlpath.DecodeLeniently(x.text)) + "?"
	case x.field == urlpath.HostAttr && x.form != rangeForm:
		return cmp.Or(patternTypo(x.text), hostTypo(x.text))
	case x.form == rangeForm, looksLikeRange(x.text):
		return rangeTypo(x)
	case x.field == attrClient:
		return exactTypo("CLIENT", x.text)
	}
	return patternTypo(x.text)
}

func hasEscape(text string) bool {
	return urlpath.DecodeLeniently(text) != strings.ReplaceAll(text, "+", " ")
}

const useList = "repeat the option (a list in a file), or set one policy for each value"

func textTypo(value string) string {
	if clean := strings.Trim(value, " \"'“”‘’"); clean != value {
		return "matches only values with the same spaces or quotes around them; did you mean " + quote(clean) + "?"
	}
	if input.IsTemplate(value) {
		return "looks like a template variable; replace it with its value"
	}
	return ""
}

func exactTypo(word, value string) string {
	switch {
	case isOneOf(value, "*", "**", "any", "all"):
		return "matches only this exact text; leave " + word + " out to match all requests"
	case strings.Contains(value, "*"):
		return "matches only this exact text; use ATTR for a pattern"
	// A comma suggests a list of values, except in a certificate name such as CN=a,O=b.
	case strings.Contains(value, ",") && !strings.Contains(value, "="):
		return "matches only this exact text; " + useList
	}
	return textTypo(value)
}

func patternTypo(pattern string) string {
	if strings.HasPrefix(pattern, "^") || strings.HasSuffix(pattern, "$") || strings.Contains(pattern, "|") {
		return "is not read as a regular expression; use * and ?, " + useList
	}
	return textTypo(pattern)
}

func hostTypo(pattern string) string {
	const never = "never matches in forward-auth, "
	switch {
	case strings.ContainsAny(pattern, ", "):
		return never + "which sees one host; " + useList
	case strings.ContainsFunc(pattern, func(c rune) bool { return c > unicode.MaxASCII }):
		return never + "because browsers send such a name in its ASCII form, which begins with xn--"
	}
	host := strings.ToLower(pattern)
	if _, rest, isURL := strings.Cut(host, "://"); isURL {
		host = rest
	}
	host, _, _ = strings.Cut(host, "/")
	name := urlpath.HostName(host)
	if !strings.HasPrefix(host, "[") && strings.Count(host, ":") > 1 { // an IPv6 address without a port
		name = strings.TrimRight(host, ".")
	}
	if strings.HasPrefix(strings.TrimPrefix(host, "["), ".") { // nginx's way to name subdomains
		name = "*" + name
	}
	if name == pattern {
		return ""
	}
	return never + "which sees only the host's name, in lower case; did you mean " + quote(name) + "?"
}

const needsAttribute = "matches only requests with an ATTR of this name; "

func nameTypo(name string) string {
	if builtinName(name) != "" {
		return ""
	}
	if name != urlpath.HostAttr && strings.EqualFold(name, urlpath.HostAttr) {
		return needsAttribute + "did you mean host?"
	}
	if near := cmp.Or(input.Nearest(name, attrClient, attrTier, attrEndpoint), nearestTarget(name)); near != "" {
		return needsAttribute + "did you mean " + near + "?"
	}
	return ""
}

var numberedName = regexp.MustCompile(`^(\D+?)[-_.]?(\d+)$`)

// nearestTarget returns the path.N or query.NAME that name misspells, or "".
func nearestTarget(name string) (near string) {
	if parts := numberedName.FindStringSubmatch(name); parts != nil && input.Nearest(parts[1], "path") != "" {
		near = pathPrefix + parts[2]
	} else if kind, parameter, found := strings.Cut(name, "."); found && input.Nearest(kind, "query") != "" {
		near = queryPrefix + parameter
	}
	if near == name {
		return ""
	}
	return near
}

func perTypo(name string) string {
	switch {
	case isOneOf(name, "none", "null", "nil", "nothing", "false", "all", "any", "global", "shared", "total", "everyone", "everybody"):
		return needsAttribute + "use PER - (per: [] in a file) for one shared bucket"
	case isOneOf(name, "second", "minute", "hour", "day"):
		return needsAttribute + "use WINDOW for the time"
	}
	return countedTypo(name)
}

// countedTypo is nameTypo for a name in PER or FAIR, whose values are listed with the busiest buckets.
func countedTypo(name string) string {
	if name != PerAPIKey && input.SecrecyOf(name) == input.Refused {
		return needsAttribute + "did you mean " + PerAPIKey + "?"
	}
	return nameTypo(name)
}

func (p *pattern) methodTypo() string {
	common := []string{"GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "CONNECT", "TRACE", "QUERY"}
	switch {
	// Compile refuses the method HEAD, but a policy stored by an earlier release may have it.
	case p.method == headMethod:
		return "matches no request, because HEAD counts as GET; use " + quote("GET "+p.path)
	case p.method == "", slices.Contains(common, p.method),
		isOneOf(p.method, "PURGE", "PROPFIND", "PROPPATCH", "MKCOL", "COPY", "MOVE", "LOCK", "UNLOCK", "REPORT", "SEARCH", "LINK", "UNLINK"):
		return ""
	}
	advice := "matches only requests with the method " + p.method + "; "
	if near := input.Nearest(p.method, common...); near != "" {
		return advice + "did you mean " + quote(near+" "+p.path) + "?"
	}
	return advice + "use " + quote(p.path) + " for all methods"
}

func (p *pattern) pathTypo() string {
	if suggestion := suggestedPath(p.path); suggestion != p.path {
		return "has a path that is compared literally, except for * and **; did you mean " + quote(suggestion) + "?"
	}
	return textTypo(p.path)
}

// restOfPath finds a last segment that stands for any segments, such as .*, *path, :path* or {*path}.
var restOfPath = regexp.MustCompile(`/(\.\*|\*\w+|:\w+[*+]|[{[][^/]*(\.\*|\*\w|\*\*|\.\.\.)[^/]*)$`)

// suggestedPath returns a path with wildcards in place of regular expressions and the parameters of a route.
func suggestedPath(path string) string {
	path = strings.ReplaceAll(strings.ReplaceAll(path, "[^/]", "[]"), `\.`, ".")
	path = restOfPath.ReplaceAllString(strings.TrimSuffix(path, "{$}"), anyRest)
	segments := strings.Split(path, "/")
	for i, segment := range segments {
		switch {
		case strings.IndexAny(segment, `:{<[(\`) == 0 || segment == ".*":
			segments[i] = oneSegment
		case strings.ContainsAny(segment, `\[{<|`): // as in v\d+, v[12], v{version} and v(1|2)
			segments[i] = segment[:strings.IndexAny(segment, `\[{<|(`)] + oneSegment
		case strings.HasSuffix(segment, ".+"):
			segments[i] = strings.TrimSuffix(segment, ".+") + oneSegment
		}
	}
	return strings.TrimRight(strings.ReplaceAll(strings.Join(segments, "/"), "//", "/"), "$,;")
}

func isOneOf(word string, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, word) })
}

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
