package envoyconfig

import (
	"slices"
	"strings"
)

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
