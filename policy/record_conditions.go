package policy

// UnmetCondition returns a condition of r that no request of the client can meet, such as "TIER free", or
// "" if there is none. The client's name and what its record has are the same in all its requests.
func (v *View) UnmetCondition(r *Rule, client string) string {
	req := &Request{Client: []byte(client)}
	v.Identify(req)
	p := v.matcher.lookup(req)
	for _, list := range r.lists {
		if value, _ := p.attr(list[0].field); len(value) > 0 && !list.matches(p) {
			return list.String()
		}
	}
	return ""
}
