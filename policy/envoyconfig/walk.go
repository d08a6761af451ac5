package envoyconfig

import (
	"slices"
	"strings"
)

// walk calls visit, in any order, with each node in l and below.
func (l level) walk(visit func(key string, n *node)) {
	for key, s := range l {
		for _, n := range s.byValue {
			visit(key, n)
			n.children.walk(visit)
		}
	}
}

// Labels returns the set of the Label fields of all rules in d.
func (d *Domain) Labels() map[string]bool {
	labels := map[string]bool{}
	d.root.walk(func(_ string, n *node) {
		if n.rule != nil {
			labels[n.rule.Label] = true
		}
	})
	return labels
}

// OpenKeys returns for each rule that counts the keys of those entries whose values select a bucket, because the
// file does not spell them out. The lists are sorted, and each appears once.
func (d *Domain) OpenKeys() (all [][]string) {
	var visit func(l level, above []string)
	visit = func(l level, above []string) {
		for key, s := range l {
			for _, child := range s.byValue {
				keys := above
				if child.isOpen() {
					keys = append(slices.Clip(above), key)
				}
				if child.rule != nil && child.rule.Spec.Limit > 0 {
					all = append(all, keys)
				}
				visit(child.children, keys)
			}
		}
	}
	visit(d.root, nil)
	slices.SortFunc(all, slices.Compare)
	return slices.CompactFunc(all, slices.Equal)
}

// isOpen reports whether each value that matches the node has a bucket of its own.
func (n *node) isOpen() bool { return n.value == "" || strings.Contains(n.value, "*") && !n.shared }

// Descriptors returns at most n descriptors that a rule counts, and that have value in one entry. Their other
// entries are those that the domain's file spells out, so a rule that counts by two values has none.
func (d *Domain) Descriptors(value string, n int) (all [][]Entry) {
	var visit func(l level, path []Entry, hasValue bool)
	visit = func(l level, path []Entry, hasValue bool) {
		for key, s := range l {
			selected := l.find(Entry{Key: key, Value: value})
			for _, child := range s.byValue {
				entry, takesValue := Entry{Key: key, Value: child.value}, child == selected && !hasValue && !child.shared
				if takesValue {
					entry.Value = value
				} else if child.isOpen() {
					continue
				}
				longer := append(slices.Clip(path), entry)
				if (hasValue || takesValue) && child.rule != nil && !child.rule.Unlimited && len(all) < n {
					all = append(all, longer)
				}
				visit(child.children, longer, hasValue || takesValue)
			}
		}
	}
	visit(d.root, nil, false)
	return all
}
