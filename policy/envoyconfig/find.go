package envoyconfig

import "slices"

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
