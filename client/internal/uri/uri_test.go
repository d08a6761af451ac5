package uri

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rlserver/rlserver/internal/urlpath"
)

func drawPath(t *rapid.T) string {
	parts := []string{"/", "/", "/", "a", "B", ".", "..", ";", `\`, " ", "%2e", "%2F", "%25", "%23", "%3F", "%20", "%5C"}
	return "/" + strings.Join(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 8).Draw(t, "path"), "")
}

// TestOf checks that the URI that the client sends means the same as the one that it was given.
func TestOf(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		method := rapid.SampledFrom([]string{"", "GET ", "head "}).Draw(t, "method")
		rest := rapid.SampledFrom([]string{"", "?a=//", "#/../b"}).Draw(t, "rest")
		endpoint, unclean, err := Parse(method + drawPath(t) + rest)
		if err != nil {
			return
		}
		sent := Of(endpoint, unclean)
		if got, gotUnclean, err := Parse(sent); got != endpoint || gotUnclean != unclean || err != nil {
			t.Fatalf("%q is read as %q, unclean %t, %v; want %q, %t", sent, got, gotUnclean, err, endpoint, unclean)
		}
	})
}

// TestOfCleanedPath checks that no path that has been cleaned becomes a URI that is refused.
func TestOfCleanedPath(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		endpoint := urlpath.Endpoint("GET", drawPath(t))
		if urlpath.Unclean(endpoint) {
			return
		}
		if got, unclean, err := Parse(Of(endpoint, true)); got != endpoint || !unclean || err != nil {
			t.Fatalf("%q is read as %q, unclean %t, %v", endpoint, got, unclean, err)
		}
	})
}
