package yamldoc

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseAll(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "",
		"# a\n---\n--- ~\n":                 "",
		"a: 1\n---\n\nb: 2":                 `1 "a: 1\n"; 4 "b: 2\n"; `,
		"# a\n---\na: 1\n--- # b\nb: 2\n":   `3 "# a\n---\na: 1\n"; 5 "--- # b\nb: 2\n"; `,
		"a: 1\n---\n# a\n...\n{\"b\": 2}\n": `1 "a: 1\n"; 5 "{\"b\": 2}\n"; `,
		"a: |\n  ---\n---b: 2\n":            `1 "a: |\n  ---\n---b: 2\n"; `,
		"a: &x 1\n---\nb: 2\nc: *x\n":       "line 4: invalid YAML: unknown anchor",
		"a: 1\n---\n{\"b\": 2,\n\"c\" 3}\n": "line 4: invalid JSON",
		"a: 1\n---\nb: \xe9\n":              "line 3: the text is not UTF-8",
		"a: 1\nb: \x00\n":                   "line 2: the text is not UTF-8",
	} {
		docs, err := ParseAll([]byte(text))
		var got strings.Builder
		for _, doc := range docs {
			fmt.Fprintf(&got, "%d %q; ", doc.Top.Line, doc.Text)
		}
		if err == nil && got.String() != want || err != nil && (want == "" || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%q: got %s%v, want %s", text, &got, err, want)
		}
	}
}
