// Package urlpath normalizes the host and path of a visitor's request, and lists the ways in which
// applications may read the path. The server and the Go middleware both use it.
package urlpath

import (
	"encoding/hex"
	"net/url"
	"path"
	"strings"
)

// Error says why the target of a request is refused.
type Error struct {
	Problem string // such as "has a bad escape in"
	Text    string // the target without its query, or the segment with the problem
}

// cutPath returns what precedes the query and the fragment of a request target, and a fragment that precedes the query.
func cutPath(target string) (before, fragment string) {
	before, _, _ = strings.Cut(target, "?")
	if i := strings.IndexByte(before, '#'); i >= 0 {
		return before[:i], before[i:]
	}
	return before, ""
}

// pathOf returns the escaped path of a request target, which may be a whole URL.
func pathOf(target string) (string, *Error) {
	escaped, _ := cutPath(target)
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
	if hasOnlyGoodEscapes(escaped) && !mayHaveDots(escaped) {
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
	_, fragment := cutPath(target)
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
	mayChange := strings.Contains(escaped, "//") || strings.Contains(escaped, "/.")
	if mayChange && method != connect && strings.HasPrefix(escaped, "/") {
		clean := path.Clean(escaped)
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
	decoded := make([]byte, 0, len(escaped))
	for segment := range strings.SplitAfterSeq(escaped, "/") {
		if !hasOnlyGoodEscapes(segment) {
			decoded = append(decoded, segment...)
			continue
		}
		for i := 0; i < len(segment); i++ {
			c, isEscape := escapeAt(segment, i)
			if isEscape {
				i += 2
			}
			// Keep delimiters escaped, so that decoding cannot split a segment or end the path.
			isDelimiter := c == '?' || isEscape && (c == '%' || c == '/')
			if isDelimiter {
				decoded = append(decoded, '%', hexDigits[c>>4], hexDigits[c&15])
			} else {
				decoded = append(decoded, c)
			}
		}
	}
	return string(decoded)
}

const hexDigits = "0123456789ABCDEF"

// escapeAt returns the byte that the escape at text[i] stands for, or else text[i] itself.
func escapeAt(text string, i int) (c byte, isEscape bool) {
	if text[i] != '%' || i+2 >= len(text) {
		return text[i], false
	}
	var decoded [1]byte
	if _, err := hex.Decode(decoded[:], []byte{text[i+1], text[i+2]}); err != nil {
		return '%', false
	}
	return decoded[0], true
}

func hasOnlyGoodEscapes(text string) bool {
	for i := range len(text) {
		if text[i] != '%' {
			continue
		}
		if _, isEscape := escapeAt(text, i); !isEscape {
			return false
		}
	}
	return true
}
