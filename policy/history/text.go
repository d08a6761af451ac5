package history

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxShown limits the texts of a list, or the lines of a domain, in the description of an edit.
const maxShown = 8

// String describes e in one printable line. As in policy.Change, it begins with +, - or ~; or with = if an undo
// found the old value.
func (e Edit) String() string {
	before, after := e.Values()
	if e.Kind == Bucket {
		bucket := Key{Bucket, before.text(bucketWord), e.In}
		units := cmp.Or(before.text(usedWord), "not known")
		if before.field(moreWord).Word != "" {
			units = "at least " + units
		}
		return fmt.Sprintf("- %s  units erased: %s", bucket, units)
	}
	sign, separator := "~", ", "
	var parts []string
	switch {
	case before.equal(after):
		return fmt.Sprintf("= %s  has its old value already", e.Key)
	case before == nil:
		sign, separator = "+", " "
		parts = after.describe()
	case after == nil:
		sign, separator = "-", " "
		parts = before.describe()
	default:
		for _, word := range differingWords(before, after) {
			parts = append(parts, describeChange(before.field(word).inLines(), after.field(word).inLines()))
		}
		if before.isPacked() && after.isPacked() {
			change, _ := e.deltas()
			parts = slices.Concat(parts, describeRanges("also", change.Added), describeRanges("no", change.Removed))
		}
	}
	return strings.TrimSpace(fmt.Sprintf("%s %s  %s", sign, e.Key, strings.Join(parts, separator)))
}

// shownKey matches what Field.describe writes for an API key, but not a name or a tier that is spelled like keyWord.
var shownKey = regexp.MustCompile(keyWord + ` ([0-9a-f]{12}\.\.\.)`)

// InPlainWords rewrites the description of an edit for a reader who does not know the words of RL.CLIENT.SET.
func InPlainWords(text string) string {
	return shownKey.ReplaceAllString(text, "API key with SHA-256 $1")
}

// Shown returns the texts of v by word, with "(secret)" for each secret. It returns nil for nil.
func (v Value) Shown() map[string][]string {
	if v == nil {
		return nil
	}
	all := map[string][]string{}
	for _, f := range v {
		all[f.Word] = make([]string, len(f.Texts))
		for i, text := range f.Texts {
			all[f.Word][i] = withoutMasks(text)
		}
	}
	return all
}

func withoutMasks(text string) string {
	return replaceMasks(text, func(string) string { return "(secret)" })
}

// shown returns a user's text, in quotes unless it is one printable word.
func shown(text string) string {
	text = withoutMasks(text)
	if quoted := strconv.Quote(text); text == "" || strings.Contains(text, " ") || len(quoted) > len(text)+2 {
		return quoted
	}
	return text
}

func (v Value) describe() (parts []string) {
	for _, f := range v {
		parts = append(parts, f.inLines().describe())
	}
	return parts
}

// inLines turns the text of a domain into the list of its lines, and returns other fields as they are.
func (f Field) inLines() Field {
	if f.Word != textWord {
		return f
	}
	lines := Field{Word: "lines"}
	for line := range strings.Lines(strings.Join(f.Texts, "")) {
		lines.Texts = append(lines.Texts, strings.TrimSpace(line))
	}
	return lines
}

func (f Field) describe() string {
	words := []string{f.Word}
	for _, text := range f.Texts[:min(len(f.Texts), maxShown)] {
		if f.Word == keyWord {
			text = fmt.Sprintf("%.12s...", text)
		}
		words = append(words, shown(text))
	}
	if more := len(f.Texts) - maxShown; more > 0 {
		words = append(words, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(words, " ")
}

func describeChange(was, is Field) string {
	switch {
	case was.Word == "":
		return is.describe()
	case is.Word == "":
		return was.describe() + " removed"
	}
	removed, added := was.without(is), is.without(was)
	switch {
	case len(removed.Texts) > 0 && len(added.Texts) > 0:
		return removed.describe() + " ->" + strings.TrimPrefix(added.describe(), is.Word)
	case len(added.Texts) > 0:
		return "also " + added.describe()
	case len(removed.Texts) > 0:
		return removed.describe() + " removed"
	}
	return is.Word + " rearranged"
}

// without returns f with the texts that it has more often than other.
func (f Field) without(other Field) Field {
	times := map[string]int{}
	for _, text := range other.Texts {
		times[text]++
	}
	rest := Field{Word: f.Word}
	for _, text := range f.Texts {
		if times[text]--; times[text] < 0 {
			rest.Texts = append(rest.Texts, text)
		}
	}
	return rest
}
