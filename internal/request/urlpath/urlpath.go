// Package urlpath normalizes the host and path of a visitor's request, and lists the ways in which
// applications may read the path. The server and the Go middleware both use it.
package urlpath

import (
	"net/url"
	"path"
	"strings"
)

// Error says why the target of a request is refused.
type Error struct {
	Problem string // such as "has a bad escape in"
	Text    string // the target without its query, or the segment with the problem
}

// pathOf returns the escaped path of a request target, which may be a whole URL.
func pathOf(target string) (string, *Error) {
	escaped := target
	if end := strings.IndexAny(escaped, "?#"); end >= 0 {
		escaped = escaped[:end]
	}
	if !strings.HasPrefix(escaped, "/") && escaped != "*" {
		scheme, rest, isURL := strings.Cut(escaped, "://")
		if !isURL || scheme == "" || strings.ContainsFunc(strings.ToLower(scheme), outsideToken) {
			return "", &Error{"must hold the visitor's path or URL, got", escaped}
		}
		_, rest, _ = strings.Cut(rest, "/")
		escaped = "/" + rest
	}
	if !strings.Contains(escaped, "%") {
		return escaped, nil
	}
	for segment := range strings.SplitSeq(escaped, "/") {
		if !strings.Contains(segment, "%") {
			continue
		}
		decoded, err := url.PathUnescape(segment)
		if err != nil {
			return "", &Error{"has a bad escape in", segment}
		}
		// Some routers resolve /a/%2e%2e/login or /a%2F..%2Flogin to /login and others do not, so it is
		// unknown which policy applies.
		for part := range strings.SplitSeq(decoded, "/") {
			if isDots(part) {
				return "", &Error{"has an escaped dot segment in", segment}
			}
		}
	}
	return escaped, nil
}

// Target is what policies match of a visitor's method and request target.
type Target struct {
	Endpoint string
	Unclean  bool // the path as sent is too unclean for an exemption

	// For loose matching, Sent has the other paths to which applications may route the request, as
	// results of Decode. If there are any, Escaped is the path as it was sent, with its fragment.
	Sent    []string
	Escaped string
}

// maxSent bounds the bytes of all of Target.Sent, and so the time to match them.
const maxSent = 8192

// Normalize reads a visitor's method and target. If they are to be matched loosely, it also applies
// checkDots.
func Normalize(method, target string, loose bool) (Target, *Error) {
	escaped, bad := pathOf(target)
	if bad == nil && loose {
		bad = checkDots(method, escaped)
	}
	if bad != nil {
		return Target{}, bad
	}
	// Some applications take a # and what follows for a part of the path.
	var fragment string
	if i := strings.IndexAny(target, "?#"); i >= 0 {
		fragment, _, _ = strings.Cut(target[i:], "?")
	}
	t := Target{Endpoint: endpointOf(method, escaped), Unclean: Unclean(escaped) || fragment != ""}
	_, normal, _ := strings.Cut(t.Endpoint, " ")
	if loose && escaped != "*" && (t.Unclean || trimSegments(normal) != normal) {
		t.Sent = sentPaths(escaped, fragment, normal)
		t.Escaped = escaped + fragment
		if len(strings.Join(t.Sent, "")) > maxSent {
			return Target{}, &Error{"has a path that is both ambiguous and too long:", escaped}
		}
	}
	return t, nil
}

// CutMethod splits "METHOD target". If text does not begin with a method and a space, all of it is
// the target.
func CutMethod(text string) (method, target string) {
	method, target, found := strings.Cut(text, " ")
	if !found || !IsMethod(method) {
		return "", text
	}
	return method, target
}

// IsMethod reports whether text has the form of an HTTP method.
func IsMethod(text string) bool { return text != "" && !strings.ContainsFunc(text, outsideToken) }

// NotInToken has the printable ASCII characters that an HTTP token (RFC 9110) cannot have.
const NotInToken = ` "(),/:;<=>?@[\]{}`

// outsideToken reports whether a token cannot have c. A token may have more characters than a scheme.
func outsideToken(c rune) bool { return c < ' ' || c > '~' || strings.ContainsRune(NotInToken, c) }

func isDots(segment string) bool { return segment == "." || segment == ".." }

const connect = "CONNECT"

// endpointOf returns the normalized "METHOD /path" that policies match, given a path that is still
// escaped. Spellings that http.ServeMux routes alike give the same result, so a client cannot use
// them to bypass a policy: /%6Cogin and //login become /login, and HEAD becomes GET. Like ServeMux,
// Endpoint resolves dot segments before decoding and does not clean CONNECT paths.
func endpointOf(method, escaped string) string {
	if method == "HEAD" {
		method = "GET"
	}
	if escaped == "" { // a URL without a path, such as http://example.com
		escaped = "/"
	}
	if clean := path.Clean(escaped); method != connect && strings.HasPrefix(escaped, "/") && clean != escaped {
		if strings.HasSuffix(escaped, "/") && clean != "/" {
			clean += "/"
		}
		escaped = clean
	}
	return method + " " + Decode(escaped)
}

// Decode replaces the escapes in a path, except for %25, %2F and %3F. It leaves a segment with a bad
// escape as it is.
func Decode(escaped string) string {
	if !strings.Contains(escaped, "%") {
		return escaped
	}
	segments := strings.Split(escaped, "/")
	for i, segment := range segments {
		if text, err := url.PathUnescape(segment); err == nil {
			// Keep delimiters escaped, so that decoding cannot split a segment or end the path.
			text = strings.ReplaceAll(text, "%", "%25")
			segments[i] = strings.ReplaceAll(strings.ReplaceAll(text, "/", "%2F"), "?", "%3F")
		}
	}
	return strings.Join(segments, "/")
}
