package envoyconfig

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/limit"
)

const twoDomains = "# The shop.\ndomain: shop # café\n---\ndomain: blog\n---\n# More of it.\ndomain: shop\n"

func toUTF16(text string) string {
	data, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+text))) // cannot fail for []uint16
	return string(data)
}

func TestTextKeepsComments(t *testing.T) {
	const want = "domain: blog\n---\n# The shop.\ndomain: shop # café\n---\n# More of it.\ndomain: shop\n"
	for _, text := range []string{
		twoDomains, "\ufeff" + twoDomains, toUTF16(twoDomains), strings.TrimSpace(twoDomains), "\n---\n" + twoDomains + "...\n---\n",
		strings.ReplaceAll(twoDomains, "\n", "\r\n"), strings.ReplaceAll(twoDomains, "\n", "\r"),
	} {
		if domains, _ := parse(t, text); NewSet(domains).Text() != want {
			t.Errorf("%q: got %q", text, NewSet(domains).Text())
		}
	}
}

// FuzzParse checks that the text of every accepted domain compiles to the same domain, both alone
// and in the text of its set.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		tree, twoDomains, toUTF16(twoDomains), noDomains, nested(3),
		withLimit("unit: day, requests_per_unit: 999999, algo: sliding-log") + chargeAllowed,
		"domain: b\n...\n%YAML 1.1\n# c\n--- !!map\ndomain: a # é\r\r\n\ufeff\ufeff--- {domain: c}",
		"domain: b\n---\n{\n\t\"domain\": \"a\\/\"\n}",
		"domain: |+\n  b\n\n---\ndomain: >\n  a",
	} {
		if _, _, err := Parse([]byte(seed), limit.Bounds{MaxLog: 1e6}); err != nil {
			f.Fatalf("%q: %v", seed, err)
		}
		f.Add([]byte(seed))
	}
	same := cmp.Options{
		cmp.AllowUnexported(Domain{}, siblings{}, node{}, pattern{}),
		cmp.FilterPath(func(p cmp.Path) bool { return p.Last().String() == ".line" }, cmp.Ignore()),
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		bounds := limit.Bounds{MaxLog: 1e6}
		domains, _, err := Parse(data, bounds)
		if err != nil {
			if !strings.HasPrefix(err.Error(), "line ") {
				t.Fatalf("the error names no line: %v", err)
			}
			return
		}
		for _, d := range domains {
			again, err := Compile(d.Text)
			if diff := cmp.Diff(d, again, same); diff != "" || !utf8.ValidString(d.Text) {
				t.Fatalf("Compile(%q): %v\n%s", d.Text, err, diff)
			}
		}
		again, _, err := Parse([]byte(NewSet(domains).Text()), bounds)
		if diff := cmp.Diff(domains, again, same); diff != "" || err != nil {
			t.Fatalf("the text of the set: %v\n%s", err, diff)
		}
	})
}

func TestCompileWantsOneDomain(t *testing.T) {
	for _, text := range []string{"", noDomains, twoDomains} {
		if _, err := Compile(text); err == nil {
			t.Errorf("%q compiles", text)
		}
	}
}

func TestReplace(t *testing.T) {
	var set *Set
	for i, step := range []struct {
		text              string
		keep              bool
		changes, versions string
	}{
		{"domain: b\n---\ndomain: a", false, "{[a b] [] []}", "a1 b1 "},
		{"domain: c\n---\ndomain: b\nshadow: true", true, "{[c] [b] []}", "a1 b2 c2 "},
		{"domain: a\n---\ndomain: c # edited", false, "{[] [c] [b]}", "a1 c3 "},
		{noDomains, true, "{[] [] []}", "a1 c3 "},
		{noDomains, false, "{[] [] [a c]}", ""},
	} {
		domains, _ := parse(t, step.text)
		old, before := set, set.Text()
		changes := fmt.Sprint(set.Diff(domains, step.keep))
		set = set.Replace(domains, step.keep, uint64(i+1))
		var versions strings.Builder
		for _, d := range set.All() {
			fmt.Fprintf(&versions, "%s%d ", d.Name, set.Get(d.Name).Version)
		}
		if changes != step.changes || versions.String() != step.versions {
			t.Errorf("step %d: got %s and %q, want %s and %q", i+1, changes, &versions, step.changes, step.versions)
		}
		if old.Text() != before {
			t.Errorf("step %d changed the earlier set", i+1)
		}
	}
}
