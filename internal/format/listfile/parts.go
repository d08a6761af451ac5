package listfile

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/report/display"
)

// This file applies --select to the entries of a JSON document.

// parts has the labels of some entries, sorted, by field. The field "" has the keys of the arrays and objects around them.
type parts input.Selection

// selectEntries fails unless each selected value has an entry, so that a typo does not shorten the list.
func (r *blocklistReader) selectEntries(entries []jsonString) ([]jsonString, error) {
	all := partsOf(entries, r.Selected)
	if r.Exempt && len(r.Selected) == 0 && !r.AllowWide && all.divide(entries) {
		return nil, fmt.Errorf("anyone may be able to rent some of a provider's addresses, so choose a part, "+
			"or all with --allow-wide:%s", all.describe())
	}
	chosen := slices.DeleteFunc(slices.Clone(entries), func(e jsonString) bool { return !r.Selected.Matches(e.labels.get) })
	if lacked := all.lacks(r.Selected); lacked != "" && len(entries) > 0 {
		return nil, fmt.Errorf("it has no part %s; it has:%s", lacked, all.describe())
	}
	if lacked := partsOf(chosen, r.Selected).lacks(r.Selected); lacked != "" && len(entries) > 0 {
		return nil, fmt.Errorf("no address of %s matches the other --select; it has:%s", lacked, all.describe())
	}
	return chosen, checkNested(chosen, r.Selected)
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
			all.add("", l.name)
			for _, v := range l.values {
				if !v.isScalar || selected[v.field] != nil {
					all.add(v.field, v.value)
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

func (p parts) add(field, value string) {
	if value != "" {
		p[field] = append(p[field], value)
	}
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

// lacks returns the first part of wanted that is not in p, or "".
func (p parts) lacks(wanted input.Selection) string {
	for _, field := range slices.Sorted(maps.Keys(wanted)) {
		for _, value := range wanted[field] {
			if !input.Selection(p).Has(field, value) {
				return partName(field, value)
			}
		}
	}
	return ""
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
