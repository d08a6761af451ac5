package listfile

import "testing"

func TestWithoutCommentAgreesWithItsPattern(t *testing.T) {
	for _, start := range []string{"", " ", "192.0.2.0/24", "192.0.2.1\t3 "} {
		for _, end := range []string{"", "# a", "; a", "// a", "/ a"} {
			line := start + end
			if got, want := withoutComment(line), lineComment.ReplaceAllString(line, ""); got != want {
				t.Errorf("%q: got %q, want %q", line, got, want)
			}
		}
	}
}
