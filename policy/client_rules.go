package policy

import (
	"iter"
	"slices"
	"strings"
)

// maxClientRules is the most policies that ClientRules examines beyond those that match.
const maxClientRules = 10_000

// ClientRule is a policy that can limit a client, with a request that selects the client's bucket.
type ClientRule struct {
	Rule    *Rule
	Request *Request
	Matches bool // the policy's conditions match the request that was passed to ClientRules
}

// ClientRules returns the policies that give the client of req a bucket of its own, and the blocks
// that name the client, whatever their tier, endpoint, attributes and mode. It omits a policy if
// neither req nor the policy's conditions have the value of an attribute in its PER. A policy with a
// list of such values is returned once for each, and one with PER api_key once for each key of the client's
// record. The policies that match req come first. Of the others, it examines at most 10,000.
func (v *View) ClientRules(req *Request) (all []ClientRule) {
	if v.Len() == 0 {
		return nil
	}
	buckets := map[string]bool{}
	add := func(r *Rule, req *Request, matches bool) {
		if key := string(r.Bucket(nil, req)); !buckets[key] && r.limitsOneClient(req) {
			buckets[key], all = true, append(all, ClientRule{r, req, matches})
		}
	}
	for _, c := range v.matcher.limits.matching(v.matcher.lookup(req)) {
		add(c.rule, req, true)
	}
	examined, done := 0, map[bucketChoice]bool{}
	for c := range v.combinationsFor(req) {
		if examined >= maxClientRules {
			break
		}
		r, choice := c.rule, c.bucketChoice()
		if !r.limitsOneClient(req) {
			choice.number = 0 // none of its combinations adds a bucket
		}
		if done[choice] {
			continue
		}
		done[choice] = true
		completions := v.records.withEachKey(r, c.complete(req))
		examined += max(len(completions), 1)
		for _, completed := range completions {
			if !r.Expired(req.Now) && r.Lacks(completed) == "" {
				add(r, completed, false)
			}
		}
	}
	return all
}

// combinationsFor yields the combinations whose CLIENT req meets, or that have none.
func (v *View) combinationsFor(req *Request) iter.Seq[*combination] {
	p := v.matcher.lookup(req)
	return func(yield func(*combination) bool) {
		for c := range v.combinationsOf(slices.Insert(p.audiences(), 1, nil)...) {
			if meets := c.client() == nil || c.client().matches(p); meets && !yield(c) {
				return
			}
		}
	}
}

// audiences returns the arguments of combinationsOf for the client of p, and for all ranges of clients.
func (p *lookup) audiences() []*condition {
	client := &condition{field: attrClient, text: string(p.Client), network: p.network(attrClient)}
	if client.network.IsValid() {
		client.form = rangeForm
	}
	return []*condition{client, {field: attrClient, form: rangeForm}}
}

// combinationsOf yields the combinations with each of these conditions on the client. nil stands for those without one.
func (v *View) combinationsOf(audiences ...*condition) iter.Seq[*combination] {
	return func(yield func(*combination) bool) {
		more := true
		for _, audience := range audiences {
			for _, scope := range v.census.scopes() {
				from := pivot(scope, audience)
				combinationsIn(v.orders.byClient).Ascend(from, func(c *combination) bool {
					if compareClients(from, c) != 0 {
						return false
					}
					more = yield(c)
					return more
				})
				if !more {
					return
				}
			}
		}
	}
}

// limitsOneClient reports whether r gives the client of req a bucket that it shares with no other, or
// is a block with CLIENT.
func (r *Rule) limitsOneClient(req *Request) bool {
	if r.Blocks() {
		return r.list(attrClient) != nil
	}
	return r.HasBuckets() && (r.hasOwnBucket(req) || r.needsKey(req))
}

// complete returns req with those values of PER replaced that the conditions of c allow only one of.
func (c *combination) complete(req *Request) *Request {
	if c.rule.Per == nil {
		return req
	}
	completed := *req
	for _, x := range c.conditions {
		switch {
		case x.field == attrTier:
			completed.Tier = []byte(x.text)
		case x.endpoint != nil && !strings.Contains(x.text, "*") && x.endpoint.method != "": // a check may send a route
			completed.Endpoint = []byte(x.text)
		case x.isAttr() && x.form != globForm && (x.form == textForm || !x.matches(&lookup{Request: req})):
			// Of two attributes with the same name, the first one counts.
			completed.Attrs = slices.Concat([]RequestAttr{{[]byte(x.field), []byte(x.text)}}, completed.Attrs)
		}
	}
	return &completed
}
