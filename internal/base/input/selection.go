package input

import (
	"errors"
	"slices"
	"strings"
)

// Selection is what --select wants of a file: for each field, one of its values. The field "" is for a value
// that was given alone.
type Selection map[string][]string

// Add reads a value of --select.
func (s Selection) Add(text string) error {
	field, list, found := strings.Cut(text, "=")
	if !found {
		field, list = "", text
	}
	for value := range strings.SplitSeq(list, ",") {
		if value = strings.TrimSpace(value); value == "" || strings.Contains(value, "=") {
			return errors.New("want values with commas between them, after at most one FIELD=")
		}
		s[field] = append(s[field], value)
	}
	return nil
}

// Has reports whether value is among those of field, in any case.
func (s Selection) Has(field, value string) bool {
	return slices.ContainsFunc(s[field], func(one string) bool { return strings.EqualFold(one, value) })
}

// Matches reports whether an item has a wanted value in each field. valuesOf returns the item's values.
func (s Selection) Matches(valuesOf func(field string) []string) bool {
	for field := range s {
		if !slices.ContainsFunc(valuesOf(field), func(value string) bool { return s.Has(field, value) }) {
			return false
		}
	}
	return true
}
