// Package httprate turns an HTTP request into the values that policies match, and a decision into
// response headers. The Go middleware and the server's forward-auth route both use it, so a request
// gets the same bucket and the same response from either.
package httprate

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"path"
	"strings"
)

// MaxEndpoint is the length in bytes of the longest endpoint that the server accepts.
const MaxEndpoint = 2048

// maxValue is the length in bytes above which Bounded hashes a value.
const maxValue = 256

// Bounded returns value, or its SHA-256 hash if it is longer than 256 bytes (maxValue).
func Bounded(value string) string {
	if len(value) <= maxValue {
		return value
	}
	sum := sha256.Sum256([]byte(value))
	return hex.EncodeToString(sum[:])
}

// Endpoint returns the normalized "METHOD /path" that policies match, given a path that is still
// escaped. Spellings that http.ServeMux routes alike give the same result, so a client cannot use
// them to bypass a policy: /%6Cogin and //login become /login, and HEAD becomes GET. Like ServeMux,
// Endpoint resolves dot segments before decoding and does not clean CONNECT paths.
func Endpoint(method, escaped string) string {
	if method == http.MethodHead {
		method = http.MethodGet
	}
	if escaped == "" { // a URL without a path, such as http://example.com
		escaped = "/"
	}
	if clean := path.Clean(escaped); method != http.MethodConnect && strings.HasPrefix(escaped, "/") && clean != escaped {
		if strings.HasSuffix(escaped, "/") && clean != "/" {
			clean += "/"
		}
		escaped = clean
	}
	if !strings.Contains(escaped, "%") {
		return method + " " + escaped
	}
	segments := strings.Split(escaped, "/")
	for i, segment := range segments {
		if text, err := url.PathUnescape(segment); err == nil {
			// Keep delimiters escaped, so that decoding cannot split a segment or end the path.
			text = strings.ReplaceAll(text, "%", "%25")
			segments[i] = strings.ReplaceAll(strings.ReplaceAll(text, "/", "%2F"), "?", "%3F")
		}
	}
	return method + " " + strings.Join(segments, "/")
}
