package input

import (
	"slices"
	"testing"
)

func FuzzPairs(f *testing.F) {
	for _, value := range []string{"", "ada", "a b=c", `"`, "\xff \n", `\"`, "="} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		ParsePairs(value)
		want := []Pair{{"a", value}, {"b", value}}
		if got, ok := ParsePairs(FormatPairs(want)); !ok || !slices.Equal(got, want) {
			t.Errorf("%s reads as %q", FormatPairs(want), got)
		}
	})
}
