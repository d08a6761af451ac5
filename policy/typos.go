package policy

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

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
