package uri

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"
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
		given := method + drawPath(t) + rest
		endpoint, asSent, err := Parse(given)
		if err != nil {
			return
		}
		_, want, _ := normalize(given)
		sent := Of(endpoint, asSent, "")
		if _, got, err := normalize(sent); !reflect.DeepEqual(got, want) || err != nil {
			t.Fatalf("%q is read as %+v, %v; want %+v", sent, got, err, want)
		}
	})
}
