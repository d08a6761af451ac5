package listfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/report/display"
)

// This file applies --select to rows and to the entries of a JSON document.

// parts has the labels of some entries, sorted, by field. The field "" has the keys of the arrays and objects around them.
type parts input.Selection

// chooses reports whether --select wants an entry. valuesOf returns the entry's values of a field.
func (r *blocklistReader) chooses(valuesOf func(field string) []string) bool {
	if !r.Selected.Matches(valuesOf) {
		return false
	}
	for field := range r.Selected {
		for _, value := range valuesOf(field) {
			if r.Selected.Has(field, value) && !r.selected.Has(field, value) {
				r.selected[field] = append(r.selected[field], value)
			}
		}
	}
	return true
}

// checkSelection fails unless each selected value has an entry, so that a typo does not shorten the list.
func (r *blocklistReader) checkSelection(advice string) error {
	for _, field := range slices.Sorted(maps.Keys(r.Selected)) {
		for _, value := range r.Selected[field] {
			if !r.selected.Has(field, value) {
				return fmt.Errorf("no entry has %s and matches every --select; %s", partName(field, value), advice)
			}
		}
	}
	return nil
}

// selectEntries returns the entries of a JSON document that --select wants.
func (r *blocklistReader) selectEntries(entries []jsonString) ([]jsonString, error) {
	all := partsOf(entries, r.Selected)
	if r.Exempt && len(r.Selected) == 0 && !r.AllowWide && all.divide(entries) {
		return nil, fmt.Errorf("anyone may be able to rent some of a provider's addresses, so choose a part, "+
			"or all with --allow-wide:%s", all.describe())
	}
	chosen := slices.DeleteFunc(entries, func(e jsonString) bool { return !r.chooses(e.labels.get) })
	return chosen, cmp.Or(r.checkSelection("it has:"+all.describe()), checkNested(chosen, r.Selected))
}

// checkNested refuses a key with one within it. The user means the entries that have both, and would get those with either.
func checkNested(chosen []jsonString, wanted input.Selection) error {
	if len(wanted[""]) < 2 {
		return nil
	}
	for _, e := range chosen {
		names := slices.DeleteFunc(e.labels.get(""), func(name string) bool { return !wanted.Has("", name) })
		if names = slices.Compact(names); len(names) > 1 {
			return fmt.Errorf("%s is within %s, and --select would take all of both; select one, or narrow the file with jq",
				input.Visible(names[0]), input.Visible(names[1]))
		}
	}
	return nil
}

// partsOf leaves out numbers and booleans, unless their field is selected.
func partsOf(entries []jsonString, selected input.Selection) parts {
	all := parts{}
	seen := map[*jsonLabels]bool{}
	for _, e := range entries {
		for l := e.labels; l != nil && !seen[l]; l = l.outer {
			seen[l] = true
			for _, v := range slices.Concat(l.values, []label{{value: l.name}}) {
				if v.value != "" && (!v.isScalar || selected[v.field] != nil) {
					all[v.field] = append(all[v.field], v.value)
				}
			}
		}
	}
	for field, values := range all {
		slices.Sort(values)
		all[field] = slices.Compact(values)
	}
	return all
}

// divide reports whether some field has several values, and not every entry has them all.
func (p parts) divide(entries []jsonString) bool {
	for field, values := range p {
		if len(values) > 1 && slices.ContainsFunc(entries, func(e jsonString) bool {
			own := e.labels.get(field)
			return slices.ContainsFunc(values, func(value string) bool { return !slices.Contains(own, value) })
		}) {
			return true
		}
	}
	return false
}

// describe returns a line for each field, after a line break.
func (p parts) describe() string {
	const mostFields, mostValues = 10, 60
	if len(p) == 0 {
		return " no parts"
	}
	var text strings.Builder
	for _, field := range slices.Sorted(maps.Keys(p))[:min(len(p), mostFields)] {
		fmt.Fprintf(&text, "\n  --select %.2000s", partName(field, display.List(p[field], mostValues)))
	}
	return text.String()
}

func partName(field, value string) string {
	return input.Visible(strings.TrimPrefix(field+"="+value, "="))
}
