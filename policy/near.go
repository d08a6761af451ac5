package policy

// NearMiss is a policy that matches a request in all but one attribute.
type NearMiss struct {
	Rule   *Rule
	Missed string // the condition that the request fails, such as `TIER gold`
}

const (
	maxNear        = 10     // near misses reported per scope
	maxNearScanned = 10_000 // policies examined for near misses, in name order
)

// nearMisses returns, by scope, the policies that match req in all but one attribute. Policies for
// other endpoints or clients come last, because they are numerous and rarely a mistake.
func (v *View) nearMisses(req *Request) map[string][]NearMiss {
	near, unlikely := map[string][]NearMiss{}, [...]map[string][]NearMiss{{}, {}}
	method, path := splitEndpoint(req.Endpoint)
	seen := 0
	for r := range v.From("") {
		if seen++; seen > maxNearScanned {
			break
		}
		if r.Client != "" && r.Client != string(req.Client) && len(unlikely[1][r.Scope]) == maxNear {
			// The scope already has enough near misses for other clients, so skip the comparison. This
			// saves time, because most policies in a large set are for other clients.
			continue
		}
		attr, n := r.misses(req, method, path)
		if n != 1 || r.Mode == Off || r.Expired(req.Now) {
			continue
		}
		target := near
		switch attr {
		case attrEndpoint:
			target = unlikely[0]
		case attrClient:
			target = unlikely[1]
		}
		if all := target[r.Scope]; len(all) < maxNear {
			target[r.Scope] = append(all, NearMiss{r, r.conditionText(attr)})
		}
	}
	for _, more := range unlikely {
		for scope, all := range more {
			near[scope] = append(near[scope], all[:min(len(all), maxNear-len(near[scope]))]...)
		}
	}
	return near
}

// misses returns the name of the last attribute in which the request fails the rule, and the
// number of such attributes.
func (r *Rule) misses(req *Request, method, path []byte) (attr string, n int) {
	check := func(name string, matched bool) {
		if !matched && name != attr {
			attr, n = name, n+1
		}
	}
	check(attrClient, r.Client == "" || r.Client == string(req.Client))
	check(attrTier, r.Tier == "" || r.Tier == string(req.Tier))
	check(attrEndpoint, r.endpoint.matches(req, method, path))
	for i := range r.Attrs {
		value, has := req.attr(r.Attrs[i].Name)
		check(r.Attrs[i].Name, has && globMatches(r.Attrs[i].Pattern, value))
	}
	for _, name := range r.Per {
		_, has := req.attr(name)
		check(name, has)
	}
	return attr, n
}

// conditionText returns the rule's condition on an attribute, such as "TIER gold" or "PER region".
func (r *Rule) conditionText(attr string) string {
	switch {
	case attr == attrClient:
		return "CLIENT " + r.Client
	case attr == attrTier && r.Tier != "":
		return "TIER " + r.Tier
	case attr == attrEndpoint && r.endpoint != nil:
		return "ENDPOINT " + r.Endpoint
	}
	for _, a := range r.Attrs {
		if a.Name == attr {
			return "ATTR " + attr + " " + a.Pattern
		}
	}
	return "PER " + attr
}
