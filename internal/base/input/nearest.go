package input

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// Nearest returns the name that word probably misspells, or "" if no name is close. It ignores case,
// hyphens and underscores. Close means one edit, or two edits if they only reorder letters or the
// name has more than six characters.
func Nearest(word string, names ...string) string {
	typed, best, least := letters(word), "", 3
	for _, name := range names {
		wanted := letters(name)
		if len(typed) > len(wanted)+2 {
			continue
		}
		edits := levenshtein.ComputeDistance(typed, wanted)
		if edits < least && (edits < 2 || len(wanted) > 6 || sorted(typed) == sorted(wanted)) {
			best, least = name, edits
		}
	}
	return best
}

func letters(word string) string { return WithoutSeparators(strings.ToLower(word)) }

func sorted(word string) string {
	b := []byte(word)
	slices.Sort(b)
	return string(b)
}
