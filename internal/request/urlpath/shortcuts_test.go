package urlpath

import (
	"bytes"
	"net/url"
	"path"
	"strings"
	"testing"
)

// eachPath calls visit with all paths of up to five of the parts that a shortcut has to tell apart.
func eachPath(visit func(string)) {
	parts := []string{"/", ".", "a", "A", ";", `\`, "?", "%", "%2e", "%2E", "%2F", "%2f", "%25", "%5C"}
	var extend func(text string, left int)
	extend = func(text string, left int) {
		if visit(text); left == 0 {
			return
		}
		for _, part := range parts {
			extend(text+part, left-1)
		}
	}
	extend("", 5)
}

func decodeWithLibrary(escaped string) string {
	if !strings.Contains(escaped, "%") {
		return escaped
	}
	segments := strings.Split(escaped, "/")
	for i, segment := range segments {
		if text, err := url.PathUnescape(segment); err == nil {
			text = strings.ReplaceAll(text, "%", "%25")
			segments[i] = strings.ReplaceAll(strings.ReplaceAll(text, "/", "%2F"), "?", "%3F")
		}
	}
	return strings.Join(segments, "/")
}

func TestShortcutsAgreeWithThePlainWay(t *testing.T) {
	eachPath(func(text string) {
		decoded := decodeWithLibrary(text)
		if got := Decode(text); got != decoded {
			t.Fatalf("Decode(%q) = %q, want %q", text, got, decoded)
		}
		if _, err := url.PathUnescape(text); hasOnlyGoodEscapes(text) != (err == nil) {
			t.Fatalf("hasOnlyGoodEscapes(%q) is %t, but unescaping gives %v", text, err != nil, err)
		}
		for segment := range strings.SplitSeq(decoded, "/") {
			if hidesDots(segment) && !mayHaveDots(text) {
				t.Fatalf("mayHaveDots misses the dots in %q", text)
			}
		}
		if !strings.HasPrefix(text, "/") {
			return
		}
		clean := path.Clean(text)
		if strings.HasSuffix(text, "/") && clean != "/" {
			clean += "/"
		}
		if got, want := endpointOf("GET", text), "GET "+decodeWithLibrary(clean); got != want {
			t.Fatalf("the endpoint of %q is %q, want %q", text, got, want)
		}
		for reading := range Readings {
			form := []byte(decoded)
			isKept := bytes.Equal(reading.Append(nil, form), form) && bytes.Equal(reading.AppendWithEmpty(nil, form), form)
			if IsFolded(form) && (!isKept || bytes.ContainsAny(form, "ACEF")) {
				t.Fatalf("reading %d changes %q, which counts as folded", reading, decoded)
			}
		}
	})
}
