package yamldoc

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"
)

const merged = `
a: &a {x: 1, y: &one 1}
b: &b {<<: *a, y: 2, z: [*one]}
c: {x: 3, <<: [*b, *a]}
d: {"<<": *a}
`

func TestAliasesResolveAsInYAML(t *testing.T) {
	top, err := Parse([]byte(merged))
	if err != nil {
		t.Fatal(err)
	}
	var got, want any
	if err := errors.Join(top.Decode(&got), yaml.Unmarshal([]byte(merged), &want)); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestErrors(t *testing.T) {
	bomb := "a0: &a0 x\n"
	for i := range 40 {
		bomb += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]string{
		bomb:                                    "aliases may add at most",
		"a: 1\nb: &b [*b]":                      "line 2: alias *b must",
		"a: 1\nb: *c\nd: 1":                     "line 2: invalid YAML: unknown anchor",
		"a: 1\n<<: 2":                           "line 2: << needs a mapping",
		"a: 1\n---\n---\nb: 2":                  "line 3: the document has more than one part",
		"a: 1\n# \xe4":                          "line 2: the text is not UTF-8",
		"a: 1\nb: \xe4":                         "line 2: the text is not UTF-8",
		"a: 1\nb: \x01\nc: 1":                   "line 2: invalid YAML",
		"a:\n  - b: 1\n  - b: 2\n   c: 3\nd: 1": "line 4: invalid YAML",
		"{\n\"a\": \"b\"\n\"c\": 2}":            "line 3: invalid JSON",
		"---\n# nothing\n":                      "the document is empty",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

// Parse returns an error with a line, or a tree without aliases and merge keys.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{merged, `{"a": [1, null, true]}`, "&a [*a]", "a: 1\n---\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var walk func(*yaml.Node)
		walk = func(node *yaml.Node) {
			for i, child := range node.Content {
				if child.Kind == yaml.AliasNode || node.Kind == yaml.MappingNode && i%2 == 0 && isMergeKey(child) {
					t.Fatalf("%q: line %d is not resolved", text, child.Line)
				}
				walk(child)
			}
		}
		if top, err := Parse(text); err == nil {
			walk(top)
		} else if len(text) < maxLocated/3 && !strings.HasPrefix(err.Error(), "line ") {
			t.Fatalf("%q: %v", text, err)
		}
	})
}
