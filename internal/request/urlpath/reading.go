package urlpath

import (
	"bytes"
	"strings"
)

// Reading is one way in which applications divide a path into segments. They disagree on whether a
// semicolon starts parameters, and on whether a soft slash (%2F or a backslash) is a slash.
type Reading uint8

// The readings, each with what it makes of /a%2Fb;c%2Fd. Those that ignore the most come first.
const (
	cutThenSplit Reading = iota // /a/b
	splitThenCut                // /a/b/d
	cutOnly                     // /a%2Fb
	splitOnly                   // /a/b;c/d
	asSent                      // /a%2Fb;c%2Fd

	Readings // the number of readings
)

func (r Reading) cuts() bool   { return r <= cutOnly }
func (r Reading) splits() bool { return r != cutOnly && r != asSent }

// Append appends to dst a result of Decode as r reads it, without empty segments and a final slash.
// It appends no more bytes than the path has, which must begin with a slash.
func (r Reading) Append(dst, path []byte) []byte { return r.append(dst, path, false) }

// AppendWithEmpty is like Append, but keeps every slash.
func (r Reading) AppendWithEmpty(dst, path []byte) []byte { return r.append(dst, path, true) }

func (r Reading) append(dst, path []byte, keepEmpty bool) []byte {
	start := len(dst)
	inParameters, afterSlash := false, false
	for len(path) > 0 {
		size := 1
		switch soft := softSlash(path); {
		case path[0] == '/', soft > 0 && r.splits() && (!inParameters || r == splitThenCut):
			inParameters, afterSlash = false, !keepEmpty
			size = max(soft, 1)
			if keepEmpty {
				dst = append(dst, '/')
			}
		case inParameters, path[0] == ';' && r.cuts():
			inParameters = true
		case afterSlash:
			dst, afterSlash = append(dst, '/', path[0]), false
		default:
			dst = append(dst, path[0])
		}
		path = path[size:]
	}
	if len(dst) == start {
		return append(dst, '/')
	}
	return dst
}

// softSlash returns the length of the soft slash with which path begins, or 0.
func softSlash(path []byte) int {
	switch {
	case path[0] == '\\':
		return 1
	case path[0] == '%' && bytes.HasPrefix(path, []byte("%2F")):
		return len("%2F")
	}
	return 0
}

// Distinct returns how many of the readings, from the first, are needed for a result of Decode.
func Distinct(path []byte) Reading {
	if bytes.IndexByte(path, ';') >= 0 || bytes.IndexByte(path, '\\') >= 0 || bytes.Contains(path, []byte("%2F")) {
		return Readings
	}
	return 1
}

// IsFolded reports whether each reading leaves a result of Decode as it is, and it has no capitals.
func IsFolded(path []byte) bool {
	previous := byte(0)
	for _, c := range path {
		isCapital, isEmptySegment := c >= 'A' && c <= 'Z', c == '/' && previous == '/'
		if isCapital || isEmptySegment || c == ';' || c == '\\' { // %2F has a capital
			return false
		}
		previous = c
	}
	return previous != '/'
}

// checkDots refuses a result of pathOf if applications may resolve its dot segments otherwise than
// Endpoint does. No reading of the endpoint would then be the path that they serve.
func checkDots(method, escaped string) *Error {
	if !mayHaveDots(escaped) {
		return nil
	}
	unclear := false // whether there was a segment that some applications count as none or several
	plain := 0       // the segments after the latest such one that no dot segment has removed
	for segment := range strings.SplitSeq(strings.TrimLeft(escaped, "/"), "/") {
		switch decoded := Decode(segment); {
		case isDots(segment) && method == connect:
			return &Error{"has a dot segment, which CONNECT does not allow, in", escaped}
		case segment == ".." && plain == 0 && unclear:
			return &Error{"has a dot segment after an ambiguous segment in", escaped}
		case segment == "..":
			plain = max(plain-1, 0)
		case segment == ".":
		case hidesDots(decoded):
			return &Error{"has an ambiguous dot segment in", segment}
		case decoded == "", decoded[0] == ';', strings.Contains(decoded, `\`), strings.Contains(decoded, "%2F"):
			unclear, plain = true, 0
		default:
			plain++
		}
	}
	return nil
}

// mayHaveDots is false if no reading can find a dot segment in a path, escaped or not. It is false for /app.js.
func mayHaveDots(path string) bool {
	if strings.Contains(path, "%") {
		return strings.Contains(path, ".") || strings.Contains(path, "%2e") || strings.Contains(path, "%2E")
	}
	return strings.HasPrefix(path, ".") || strings.Contains(path, "/.") || strings.Contains(path, `\.`)
}

// hidesDots reports whether a reading finds a dot segment within a decoded segment.
func hidesDots(segment string) bool {
	for part := range strings.SplitSeq(strings.ReplaceAll(segment, "%2F", `\`), `\`) {
		if name, _, _ := strings.Cut(part, ";"); isDots(name) {
			return true
		}
	}
	return false
}

// Unclean reports whether a path, escaped or not, has two slashes in a row or a dot segment in any
// reading. Applications disagree on where such a path leads.
func Unclean(path string) bool {
	if strings.Contains(path, "//") {
		return true
	}
	if !mayHaveDots(path) {
		return false
	}
	for segment := range strings.SplitSeq(path, "/") {
		if hidesDots(Decode(segment)) {
			return true
		}
	}
	return false
}
