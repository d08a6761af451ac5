package policy

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// pattern is a parsed ENDPOINT option, such as `POST /api/*`.
type pattern struct {
	method   string   // HTTP method; empty matches any method
	path     string   // the path as written, but with wildcards for the parameters of a route
	segments []string // the path split at slashes; nil if it has no wildcard
	literals int      // number of segments before the first wildcard

	folded *foldedPatterns // for loose matching; nil if the pattern needs no change, or is folded itself
}

// Path wildcards: * matches one segment, and a final ** matches any number of segments. A segment
// such as login* is partial: it matches one segment that begins with its text.
const (
	oneSegment  = "*"
	anySegments = "**"
	anyRest     = "/" + anySegments
)

// The segments that routers write for ** and for *, such as {path...} and :id. None has a * or becomes a partial
// segment, so a stored policy keeps its feature level. routeParameter finds their other forms too.
var (
	restParameter    = regexp.MustCompile(`/(\{\w+(\.\.\.|:path|:\.\+)\}|<path:\w+>|\[\.\.\.\w+\])$`)
	segmentParameter = regexp.MustCompile(`^(:[\w-]+|\{[\w-]+(:[^*?{}]+)?\}|<[\w:-]+>|\[[A-Za-z_]\w*\])$`)
	routeParameter   = regexp.MustCompile(`/(:\w|\*\w+$|\[+\.\.\.)|[^$][{<][\w*]`)
)

// withWildcards replaces the segments of a path that are a route's parameters. The result still matches the route's
// own text, which an application may send as its endpoint.
func withWildcards(path string) string {
	if !strings.ContainsAny(path, ":{<[") {
		return path
	}
	segments := strings.Split(restParameter.ReplaceAllString(path, anyRest), "/")
	for i, segment := range segments {
		if segmentParameter.MatchString(segment) {
			segments[i] = oneSegment
		}
	}
	return strings.Join(segments, "/")
}

func (p *pattern) exact() bool { return p.segments == nil }

func isWildcard(segment string) bool { return strings.HasSuffix(segment, "*") }

func isPartial(segment string) bool {
	return isWildcard(segment) && segment != oneSegment && segment != anySegments
}

// parsePattern parses the value of an ENDPOINT option. Errors have type *Error.
func parsePattern(text string) (*pattern, error) {
	const word = "ENDPOINT"
	if err := checkText(word, text, 1, maxEndpoint); err != nil {
		return nil, err
	}
	p := &pattern{path: text}
	if method, path, found := strings.Cut(text, " "); found {
		p.method, p.path = method, path
		if strings.Trim(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-") != "" || method == "" {
			return nil, invalidf(word, "must be a path, or a method in capitals and a path with one space between; got %s", quote(text))
		}
	}
	if !strings.HasPrefix(p.path, "/") || strings.ContainsFunc(p.path, unicode.IsSpace) || strings.ContainsAny(p.path, "?#") {
		return nil, invalidf(word, "must have a path that begins with / and has no spaces, ? or #; got %s", quote(text))
	}
	p.path = withWildcards(p.path)
	segments := strings.Split(p.path[1:], "/")
	if len(segments) > maxSegments {
		return nil, invalidf(word, "must have at most %d segments, got %d", maxSegments, len(segments))
	}
	p.literals = len(segments)
	for i, segment := range segments {
		switch {
		case !strings.Contains(segment, "*"):
			continue
		case strings.Index(segment, "*") == len(segment)-1, segment == anySegments && i == len(segments)-1:
			p.literals = min(p.literals, i)
		case segment == anySegments:
			return nil, invalidf(word, "may have ** only as the last segment; got %s", quote(text))
		default:
			return nil, invalidf(word, "may have * only as a whole segment or at the end of one, as in /a/*/b or /login*; got %s", quote(text))
		}
	}
	if p.literals < len(segments) {
		p.segments = segments
	}
	p.folded = p.foldAll()
	return p, nil
}

// matches reports whether a result of splitEndpoint matches the pattern. With empty, * also matches an
// empty segment.
func (p *pattern) matches(method, path []byte, empty bool) bool {
	return (p.method == "" || p.method == string(method)) && p.matchesPath(path, empty)
}

// matchesPath reports whether path matches the pattern. The path must not include a query string.
func (p *pattern) matchesPath(path []byte, empty bool) bool {
	if p.exact() {
		return string(path) == p.path
	}
	for _, segment := range p.segments {
		if segment == anySegments {
			return len(path) == 0 || path[0] == '/'
		}
		if len(path) == 0 || path[0] != '/' {
			return false
		}
		end := len(path)
		if i := bytes.IndexByte(path[1:], '/'); i >= 0 {
			end = i + 1
		}
		if !matchesSegment(segment, path[1:end]) && (!empty || segment != oneSegment) {
			return false
		}
		path = path[end:]
	}
	return len(path) == 0
}

// matchesSegment reports whether a segment of a pattern, other than **, matches one of a path.
func matchesSegment(segment string, value []byte) bool {
	if start, open := strings.CutSuffix(segment, "*"); open {
		return len(value) >= max(len(start), 1) && string(value[:len(start)]) == start
	}
	return string(value) == segment
}

const headMethod = "HEAD"

// RequestEndpoint normalizes a request's endpoint, so that a client cannot avoid a limit by
// spelling the endpoint differently. It converts the method to upper case, reduces a full URL to
// its path, and adds a missing leading slash. HEAD becomes GET, because most servers do the same
// work for both.
func RequestEndpoint(endpoint []byte) []byte {
	if len(endpoint) == 0 || endpoint[0] == '/' {
		return endpoint
	}
	method, path, found := bytes.Cut(endpoint, []byte(" "))
	switch {
	case !found:
		return requestPath(endpoint)
	case len(method) == 0:
		return requestPath(path)
	case bytes.HasPrefix(path, []byte("/")) && string(method) != headMethod && !bytes.ContainsFunc(method, unicode.IsLower):
		return endpoint // common case: an upper-case method and a path need no change
	}
	switch method = bytes.ToUpper(method); string(method) {
	case "CONNECT": // the target of CONNECT is a host, not a path
		return endpoint
	case headMethod:
		method = []byte("GET")
	}
	return slices.Concat(method, []byte(" "), requestPath(path))
}

// requestPath returns the path of an HTTP request target, which may be a full URL or lack the
// leading slash.
func requestPath(target []byte) []byte {
	target = bytes.TrimLeft(target, " ")
	// The target "*", as in "OPTIONS *", is not a path and gets no leading slash.
	if bytes.HasPrefix(target, []byte("/")) || string(target) == "*" {
		return target
	}
	if _, rest, isURL := bytes.Cut(withoutQuery(target), []byte("://")); isURL {
		_, target, _ = bytes.Cut(rest, []byte("/"))
	}
	return append([]byte("/"), target...)
}

// withoutQuery removes the query string from an endpoint. Clients can send any query, so it must
// not affect which policy applies or which bucket is charged.
func withoutQuery(endpoint []byte) []byte {
	if i := bytes.IndexByte(endpoint, '?'); i >= 0 {
		return endpoint[:i]
	}
	return endpoint
}

// splitEndpoint returns an endpoint's method, or nil if it has none, and its path without the
// query string.
func splitEndpoint(endpoint []byte) (method, path []byte) {
	path = withoutQuery(endpoint)
	if i := bytes.IndexByte(path, ' '); i >= 0 && path[0] != '/' {
		return path[:i], path[i+1:]
	}
	return nil, path
}

// leadingSegments returns the first n segments of a path, such as "/a/b" for "/a/b/c" and n = 2.
// It returns false if the path has fewer segments.
func leadingSegments(path []byte, n int) ([]byte, bool) {
	end := 0
	for range n {
		if end >= len(path) || path[end] != '/' {
			return nil, false
		}
		i := bytes.IndexByte(path[end+1:], '/')
		if i < 0 {
			end = len(path)
		} else {
			end += 1 + i
		}
	}
	return path[:end], true
}
