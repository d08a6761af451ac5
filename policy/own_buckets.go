package policy

import (
	"bytes"
	"iter"
	"slices"
)

// maxOwnBuckets is the most requests that OwnBuckets tries.
const maxOwnBuckets = 5000

// OwnBucket is a bucket that only one client uses.
type OwnBucket struct {
	Rule    *Rule    // the policy that decides Request
	Request *Request // a request of the client that charges the bucket
	// AnyTier says that Rule needs a tier and the client's is unknown, so Rule may be part of another plan.
	AnyTier bool
}

// OwnBuckets returns the buckets of the client of req that an enforced policy charges for some request of that
// client, even while it is blocked. req must have the client's record; see Identify. Its tier and attributes
// count as the same in all requests, and its endpoint only selects a bucket for PER endpoint. As in
// ClientRules, req or a policy's conditions must have the values of its PER, and each API key of the record counts.
//
// A shared bucket comes once, with the policy that decides req if there is one. If there are more than 5,000
// requests to try, the error has type *Error.
func (v *View) OwnBuckets(req *Request) (all []OwnBucket, err error) {
	if v.Len() == 0 {
		return nil, nil
	}
	known := &Request{
		Client: req.Client, Tier: req.Tier, Endpoint: req.Endpoint, Attrs: req.Attrs, Address: req.Address,
		KeyHash: req.KeyHash, Now: req.Now, IgnoreBlocks: true,
	}
	places := map[string]int{} // in all, by the bucket's key
	for _, pick := range v.Resolve(known, nil) {
		if r := pick.Rule; r != nil && r.limitsOneClient(known) {
			places[string(r.Bucket(nil, known))] = len(all)
			all = append(all, OwnBucket{Rule: r, Request: known})
		}
	}
	tries := 0
	for own := range v.possibleBuckets(known) {
		key := string(own.Rule.Bucket(nil, own.Request))
		place, listed := places[key]
		if listed && (own.AnyTier || !all[place].AnyTier) {
			continue
		}
		if tries++; tries > maxOwnBuckets {
			return nil, invalidf("ALL", "lists at most %d buckets, and the policies give this client more", maxOwnBuckets)
		}
		switch {
		case !slices.ContainsFunc(v.Resolve(own.Request, nil), func(p Pick) bool { return p.Rule == own.Rule }):
		case listed:
			all[place] = own
		default:
			places[key] = len(all)
			all = append(all, own)
		}
	}
	return all, nil
}

// possibleBuckets yields each way in which the client of req can match an enforced policy that gives it a bucket
// of its own. Another policy may win over that one.
func (v *View) possibleBuckets(req *Request) iter.Seq[OwnBucket] {
	return func(yield func(OwnBucket) bool) {
		for c := range v.combinationsFor(v.lookup(req)) {
			r := c.rule
			if r.Mode != Enforce || r.Blocks() || !r.limitsOneClient(req) {
				continue
			}
			for _, keyed := range v.withEachKey(r, req) {
				sample, named := c.sample(keyed), c.complete(keyed)
				// The text of a pattern matches it, but is no value that selects a bucket.
				isReal := r.Lacks(named) == "" && bytes.Equal(r.Bucket(nil, sample), r.Bucket(nil, named))
				if isReal && c.matches(v.lookup(sample)) && !yield(OwnBucket{r, sample, len(sample.Tier) > len(req.Tier)}) {
					return
				}
			}
		}
	}
}

// sample returns req with the endpoint of c, and with the tier and the attributes of c that req lacks. A pattern
// matches its own text.
func (c *combination) sample(req *Request) *Request {
	sample := *req
	if !c.rule.CountsBy(attrEndpoint) {
		sample.Endpoint = nil
	}
	for _, x := range c.conditions {
		switch _, has := req.attr(x.field); {
		case x.field == attrEndpoint:
			sample.Endpoint = []byte(x.text)
		case has:
		case x.field == attrTier:
			sample.Tier = []byte(x.text)
		default:
			sample.Attrs = append(slices.Clip(sample.Attrs), RequestAttr{[]byte(x.field), []byte(x.text)})
		}
	}
	return &sample
}
