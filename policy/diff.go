package policy

import (
	"fmt"
	"slices"
	"strings"
)

// Change describes a policy that is added, deleted or modified.
type Change struct {
	Name     string
	Old, New *Rule // Old is nil for an added policy, and New is nil for a deleted one
}

// Diff returns the changes that turn v into set, sorted by policy name. If keep is true, policies
// that are missing from set are not deleted. The temporary policies of v are neither deleted nor
// modified, so that a deployment lifts no block.
func (v *View) Diff(set []*Rule, keep bool) []Change {
	var all []Change
	wanted := map[string]bool{}
	for _, r := range paced(set) {
		wanted[r.Name] = true
		if old := v.Get(r.Name); old == nil || !old.Temporary() && !old.Equal(&r.Policy) {
			all = append(all, Change{r.Name, old, r})
		}
	}
	if !keep {
		for old := range v.From("") {
			if !wanted[old.Name] && !old.Temporary() {
				all = append(all, Change{old.Name, old, nil})
			}
		}
	}
	slices.SortFunc(all, func(a, b Change) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Apply returns a copy of v with the changes from Diff applied. Added and modified policies get
// the given version. Apply fails without a partial result if View.Check refuses a change.
func (v *View) Apply(changes []Change, version uint64) (*View, error) {
	next := v.copy()
	for _, change := range paced(changes) {
		if change.New == nil {
			next.update(next.Get(change.Name), -1)
		}
	}
	for _, change := range paced(changes) {
		if change.New == nil {
			continue
		}
		if err := next.census.checkRoom(change.New, next.Get(change.New.Name)); err != nil {
			return nil, fmt.Errorf("policy %s: %w", change.Name, err)
		}
		next.set(change.New.WithVersion(version))
	}
	// Policies that share buckets can only change together, so they are compared at the end.
	if err := next.checkShared(changes); err != nil {
		return nil, err
	}
	return next, nil
}

// String formats the change as one line. The line starts with + for an added policy, - for a
// deleted policy, or ~ for a modified policy, of which it shows only the differences.
func (c Change) String() string {
	switch {
	case c.Old == nil:
		return fmt.Sprintf("+ %s  %s", c.Name, strings.Join(c.New.words(), " "))
	case c.New == nil:
		return fmt.Sprintf("- %s  %s", c.Name, strings.Join(c.Old.words(), " "))
	}
	var parts []string
	for _, word := range Words() {
		was, is := wordTexts(word, &c.Old.Policy), wordTexts(word, &c.New.Policy)
		before, after := abbreviate(was), abbreviate(is)
		switch {
		case slices.Equal(was, is):
		case before == "":
			parts = append(parts, after)
		case after == "":
			parts = append(parts, before+" removed")
		case word.Values == 1 && len(was)+len(is) > 2, max(len(was), len(is)) > maxShown:
			parts = append(parts, listChange(word, was, is)...)
		case word.Values == 1:
			parts = append(parts, before+" -> "+strings.TrimPrefix(after, word.Name+" "))
		default:
			parts = append(parts, before+" -> "+after)
		}
	}
	return fmt.Sprintf("~ %s  %s", c.Name, strings.Join(parts, ", "))
}

// words returns the policy's non-default options in the syntax of RL.POLICY.SET.
func (p *Policy) words() []string {
	var all []string
	for _, word := range Words() {
		if text := abbreviate(wordTexts(word, p)); text != "" {
			all = append(all, text)
		}
	}
	return all
}

// wordTexts formats each occurrence of one option of p, such as "LIMIT 5" or "ATTR a 1".
func wordTexts(word Word, p *Policy) (all []string) {
	if p.ranges.Len() > MaxCombinations {
		p = p.WithValues(p.ranges.String())
	}
	for _, values := range paced(word.Get(p)) {
		text := []string{word.Name}
		for _, value := range values {
			if strings.ContainsAny(value, " \"") {
				value = quote(value)
			}
			text = append(text, value)
		}
		all = append(all, strings.Join(text, " "))
	}
	return all
}

// maxShown limits the occurrences of one option in a change. It suffices for any policy without a list.
const maxShown = maxAttrs

func abbreviate(texts []string) string {
	if len(texts) > maxShown {
		return fmt.Sprintf("%s and %d more", strings.Join(texts[:maxNamed], " "), len(texts)-maxNamed)
	}
	return strings.Join(texts, " ")
}

// listChange describes the values that a list gains and loses.
func listChange(word Word, was, is []string) (parts []string) {
	if added := without(is, was); len(added) > 0 {
		parts = append(parts, "also "+abbreviate(added))
	}
	if removed := without(was, is); len(removed) > 0 {
		parts = append(parts, abbreviate(removed)+" removed")
	}
	if parts == nil {
		return []string{word.Name + " in another order"}
	}
	return parts
}

// without returns the texts of all that are not in others.
func without(all, others []string) []string {
	others = sorted(others)
	return slices.DeleteFunc(slices.Clone(all), func(text string) bool { return inSorted(others, text) })
}

func sorted(values []string) []string { return slices.Sorted(slices.Values(values)) }

func inSorted(sorted []string, value string) bool {
	_, found := slices.BinarySearch(sorted, value)
	return found
}
