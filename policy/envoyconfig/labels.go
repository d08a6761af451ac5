package envoyconfig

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
