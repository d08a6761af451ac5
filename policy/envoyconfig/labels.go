package envoyconfig

// Labels returns the set of the Label fields of all rules in d.
func (d *Domain) Labels() map[string]bool {
	labels := map[string]bool{}
	d.root.addLabels(labels)
	return labels
}

func (l level) addLabels(labels map[string]bool) {
	for _, s := range l {
		for _, n := range s.byValue {
			if n.rule != nil {
				labels[n.rule.Label] = true
			}
			n.children.addLabels(labels)
		}
	}
}
