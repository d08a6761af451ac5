package listfile

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/format/adminapi"
	"github.com/rlserver/rlserver/internal/format/recordjson"
	"github.com/rlserver/rlserver/internal/report/display"
)

// This file reads the JSON in which providers publish their ranges. It knows none of them: an entry is any
// address or range within an array. Its labels, by which it is selected, are the name of that array and the
// other strings of the objects around it.

// Selection has the wanted values by field. The field "" is the name of an array.
type Selection map[string][]string

// Add reads a value of --select.
func (s Selection) Add(text string) error {
	field, list, found := strings.Cut(text, "=")
	if !found {
		field, list = "", text
	}
	for value := range strings.SplitSeq(list, ",") {
		if value = strings.TrimSpace(value); value == "" || strings.Contains(value, "=") {
			return errors.New("want a name such as hooks, or one field and its values, such as service=S3,EC2")
		}
		s[field] = append(s[field], value)
	}
	return nil
}

func (s Selection) matches(labels *jsonLabels) bool {
	for field, values := range s {
		if !containsFold(values, labels.get(field)) {
			return false
		}
	}
	return true
}

func containsFold(texts []string, text string) bool {
	return slices.ContainsFunc(texts, func(one string) bool { return strings.EqualFold(one, text) })
}

// jsonLabels belongs to an array, or to an object within one.
type jsonLabels struct {
	outer  *jsonLabels
	values map[string]string // by field, as in Selection
	pieces int               // the fields with an address or a prefix length
}

func (l *jsonLabels) get(field string) string {
	for ; l != nil; l = l.outer {
		if value, ok := l.values[field]; ok {
			return value
		}
	}
	return ""
}

// jsonPlace is where a value is. field is empty for an item of an array.
type jsonPlace struct {
	array *jsonLabels
	field string
}

type jsonString struct {
	text   string
	line   int
	place  jsonPlace
	labels *jsonLabels
}

// jsonList is the state of reading a document.
type jsonList struct {
	recordjson.Reader

	text         string
	offset, line int // a position in text, and its line
	values       int
	found        []jsonString
	// hasEntries marks the places of addresses. Any other string in such a place is a damaged entry.
	hasEntries map[jsonPlace]bool
}

// jsonStart matches the start of an object or an array, but not of a title or an IPv6 address in brackets.
var jsonStart = regexp.MustCompile(`^\s*(\{|\[\s*["{\[\]])`)

// isJSONDocument is false for Spamhaus' JSON lines.
func isJSONDocument(text string) bool {
	first, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	_, err := readSpamhausJSON(first)
	return err != nil && jsonStart.MatchString(text)
}

func (r *blocklistReader) readJSON(text string) error {
	j := jsonList{Reader: recordjson.NewReader([]byte(text)), text: text, line: 1, hasEntries: map[jsonPlace]bool{}}
	err := j.readValue(jsonPlace{}, nil)
	if err == nil && strings.TrimSpace(text[j.InputOffset():]) != "" {
		err = errors.New("other text follows the document")
	}
	if err != nil {
		return fmt.Errorf(`line %d: want JSON like {"hooks": ["192.0.2.0/24"]}: %w`, j.currentLine(), err)
	}
	entries := slices.DeleteFunc(j.found, func(s jsonString) bool { return !j.hasEntries[s.place] })
	if entries, err = r.selectEntries(entries); err != nil {
		return err
	}
	for _, e := range entries {
		err := r.addEntry(e.text, "")
		if _, bare := bareAddress(e.text); bare && e.labels.pieces > 1 {
			err = fmt.Errorf("%.80q may be half of a range; want the whole in one string, such as 192.0.2.0/24", e.text)
		}
		if err != nil {
			r.problems.Add(e.line, err)
		}
	}
	return nil
}

func (j *jsonList) currentLine() int {
	j.line += strings.Count(j.text[j.offset:j.InputOffset()], "\n")
	j.offset = int(j.InputOffset())
	return j.line
}

// readValue collects the strings of the next value. labels is nil outside of arrays.
func (j *jsonList) readValue(place jsonPlace, labels *jsonLabels) error {
	const maxDepth, maxValues = 16, 2 * adminapi.MaxBlockList
	if j.values++; j.values > maxValues || j.StackDepth() > maxDepth {
		return fmt.Errorf("it has more than %d values or %d levels", maxValues, maxDepth)
	}
	switch kind := j.PeekKind(); {
	case kind == '[':
		inner := &jsonLabels{outer: labels, values: map[string]string{"": place.field}}
		if labels != nil && place.field == "" { // it may be a start and an end
			inner.pieces = 2
		}
		return j.List(func() error { return j.readValue(jsonPlace{array: inner}, inner) })
	case kind == '{' && labels == nil:
		return j.Object(func(field string) error { return j.readValue(jsonPlace{field: field}, nil) })
	case kind == '{':
		inner := &jsonLabels{outer: labels, values: map[string]string{}}
		return j.Object(func(field string) error {
			if lengthName.MatchString(columnName(field)) {
				inner.pieces++
			}
			return j.readValue(jsonPlace{place.array, field}, inner)
		})
	case kind != '"' || labels == nil:
		return j.Skip()
	}
	text, err := j.Text()
	j.addString(jsonString{strings.TrimSpace(text), j.currentLine(), place, labels})
	return err
}

func (j *jsonList) addString(s jsonString) {
	j.found = append(j.found, s)
	first, _, _ := strings.Cut(s.text, "-")
	_, isEntry := address.ParseRange(strings.TrimSpace(first))
	if isEntry = isEntry || adminapi.MeansRange(s.text); isEntry {
		j.hasEntries[s.place] = true
	}
	switch {
	case s.place.field == "":
	case !isEntry:
		s.labels.values[s.place.field] = s.text
	case !lengthName.MatchString(columnName(s.place.field)): // readValue has counted those
		s.labels.pieces++
	}
}

// selectEntries fails unless each selected value has an entry, so that a typo does not shorten the list.
func (r *blocklistReader) selectEntries(entries []jsonString) ([]jsonString, error) {
	parts := partsOf(entries)
	several := slices.ContainsFunc(slices.Collect(maps.Values(parts)), func(v []string) bool { return len(v) > 1 })
	if r.Exempt && several && len(r.Selected) == 0 && !r.AllowWide {
		return nil, fmt.Errorf("anyone may be able to rent some of a provider's addresses, so choose a part, "+
			"or all with --allow-wide:%s", parts.describe())
	}
	chosen := slices.DeleteFunc(slices.Clone(entries), func(e jsonString) bool { return !r.Selected.matches(e.labels) })
	if lacked := parts.lacks(r.Selected); lacked != "" && len(entries) > 0 {
		return nil, fmt.Errorf("it has no part %s; it has:%s", lacked, parts.describe())
	}
	if lacked := partsOf(chosen).lacks(r.Selected); lacked != "" && len(entries) > 0 {
		return nil, fmt.Errorf("no address of %s matches the other --select; it has:%s", lacked, parts.describe())
	}
	return chosen, nil
}

// partsOf returns the sorted labels of entries.
func partsOf(entries []jsonString) Selection {
	parts := Selection{}
	seen := map[*jsonLabels]bool{}
	for _, e := range entries {
		for l := e.labels; l != nil && !seen[l]; l = l.outer {
			seen[l] = true
			for field, value := range l.values {
				if value != "" {
					parts[field] = append(parts[field], value)
				}
			}
		}
	}
	for field, values := range parts {
		slices.Sort(values)
		parts[field] = slices.Compact(values)
	}
	return parts
}

// lacks returns the first part of wanted that is not in s, or "".
func (s Selection) lacks(wanted Selection) string {
	for _, field := range slices.Sorted(maps.Keys(wanted)) {
		for _, value := range wanted[field] {
			if !containsFold(s[field], value) {
				return partName(field, value)
			}
		}
	}
	return ""
}

// describe returns a line for each field, after a line break.
func (s Selection) describe() string {
	const mostFields, mostValues = 10, 60
	if len(s) == 0 {
		return " no parts"
	}
	var text strings.Builder
	for _, field := range slices.Sorted(maps.Keys(s))[:min(len(s), mostFields)] {
		fmt.Fprintf(&text, "\n  --select %.2000s", partName(field, display.List(s[field], mostValues)))
	}
	return text.String()
}

func partName(field, value string) string {
	return input.Visible(strings.TrimPrefix(field+"="+value, "="))
}
