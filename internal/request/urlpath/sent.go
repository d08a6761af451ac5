package urlpath

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// sentPaths returns the paths other than normal that applications make of an escaped path and its
// fragment. Each may or may not drop the fragment, trim the segments, and resolve dot segments.
func sentPaths(escaped, fragment, normal string) []string {
	paths := []string{Decode(escaped)}
	if fragment != "" {
		paths = append(paths, Decode(escaped+fragment))
	}
	for _, change := range [...]func(string) string{trimSegments, resolveDots} {
		for _, path := range paths {
			if changed := change(path); !slices.Contains(paths, changed) {
				paths = append(paths, changed)
			}
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == normal })
}

// trimSegments ends a path at a zero byte, and removes white space and control characters from both ends
// of each segment. For example, the $ of Python's regular expressions matches before a final line feed.
func trimSegments(path string) string {
	if !strings.ContainsFunc(path, isBlank) {
		return path
	}
	path, _, _ = strings.Cut(path, "\x00")
	segments := strings.Split(path, "/")
	for i, segment := range segments {
		segments[i] = strings.TrimFunc(segment, isBlank)
	}
	return strings.Join(segments, "/")
}

// isBlank reports whether some language trims c. A byte that is not UTF-8 may be white space in Latin-1.
func isBlank(c rune) bool {
	if c < utf8.RuneSelf {
		return c <= ' ' || c == unicode.MaxASCII
	}
	return c == utf8.RuneError || !unicode.IsPrint(c)
}

// resolveDots removes dot segments as RFC 3986 does. Unlike path.Clean, it keeps empty segments, and
// turns /a/b/.. into /a/.
func resolveDots(path string) string {
	var kept []string
	segments := strings.Split(path, "/")[1:]
	for i, segment := range segments {
		if segment == ".." {
			kept = kept[:max(len(kept)-1, 0)]
		}
		if !isDots(segment) {
			kept = append(kept, segment)
		} else if i == len(segments)-1 {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/")
}

// Segment returns what all spellings of a path segment have in common, except for their case. It decodes the
// segment, and drops its parameters and the blanks at its ends. A soft slash within it becomes a slash. A dot
// segment becomes empty.
func Segment(escaped string) string {
	path := trimSegments(string(cutThenSplit.Append(nil, []byte("/"+Decode(escaped)))))
	if segment := strings.Trim(path, "/"); !isDots(segment) {
		return segment
	}
	return ""
}

// HostAttr is the attribute in which forward-auth passes the HostName of a visitor's request.
const HostAttr = "host"

// HostName returns host in lower case, without a port, a final dot or the brackets of an IPv6
// address. The port may be any text, because some proxies ignore it when they route.
func HostName(host string) string {
	if rest, ok := strings.CutPrefix(host, "["); ok {
		host, _, _ = strings.Cut(rest, "]")
	} else {
		host, _, _ = strings.Cut(host, ":")
	}
	return strings.ToLower(strings.TrimRight(host, "."))
}
