package policy

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
)

// maxOwnBuckets is the most requests that OwnBuckets tries, and the most buckets that it finds with them.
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
// buckets or requests to try, the error has type *Error.
func (v *View) OwnBuckets(req *Request) (all []OwnBucket, err error) {
	if v.Len() == 0 {
		return nil, nil
	}
	known := &Request{
		Client: req.Client, Tier: req.Tier, Endpoint: req.Endpoint, Attrs: req.Attrs, Address: req.Address,
		Target: req.Target, KeyHash: req.KeyHash, Now: req.Now, IgnoreBlocks: true,
	}
	places := map[string]int{} // in all, by the bucket's key
	for _, pick := range v.Resolve(known, nil) {
		if r := pick.Rule; r != nil && r.limitsOneClient(known) {
			places[string(r.Bucket(nil, known))] = len(all)
			all = append(all, OwnBucket{Rule: r, Request: known})
		}
	}
	deciding, tries := len(all), 0
	settled := map[bucketChoice]bool{}
	for choice, own := range v.possibleBuckets(known, settled) {
		key := string(own.Rule.Bucket(nil, own.Request))
		place, listed := places[key]
		if listed && (own.AnyTier || !all[place].AnyTier) {
			settled[choice] = true
			continue
		}
		if tries++; tries > maxOwnBuckets {
			return nil, errTooManyBuckets()
		}
		settled[choice] = slices.ContainsFunc(v.Resolve(own.Request, nil), func(p Pick) bool { return p.Rule == own.Rule })
		switch {
		case !settled[choice]:
		case listed:
			all[place] = own
		default:
			places[key] = len(all)
			all = append(all, own)
		}
	}
	return v.records.forEachKey(all, deciding)
}

func errTooManyBuckets() error {
	return invalidf("ALL", "lists at most %d buckets, and the policies give this client more", maxOwnBuckets)
}

// forEachKey repeats the buckets of one API key for the client's other keys, because no condition tells them apart.
// The first buckets, whose number is deciding, stay in front.
func (r *Records) forEachKey(found []OwnBucket, deciding int) ([]OwnBucket, error) {
	all := slices.Clone(found[:deciding])
	for i, own := range found {
		for _, keyed := range r.withEachKey(own.Rule, own.Request) {
			if i >= deciding || keyed != own.Request && *keyed.KeyHash != *own.Request.KeyHash {
				all = append(all, OwnBucket{own.Rule, keyed, own.AnyTier})
			}
		}
		if len(all)-deciding > maxOwnBuckets {
			return nil, errTooManyBuckets()
		}
	}
	return all, nil
}

// possibleBuckets yields each way in which the client of req can match an enforced policy that gives it a bucket
// of its own, with one of its API keys. Another policy may win over that one. It skips the choices in settled, and
// adds those that select no bucket.
func (v *View) possibleBuckets(req *Request, settled map[bucketChoice]bool) iter.Seq2[bucketChoice, OwnBucket] {
	p, withKey := v.matcher.lookup(req), *req
	withKey.KeyHash = cmp.Or(req.KeyHash, v.records.named(req.Client).firstKey())
	rulesOut := func(x *condition) bool {
		_, has := req.attr(x.field)
		return has && x.field != attrEndpoint && !x.matches(p)
	}
	return func(yield func(bucketChoice, OwnBucket) bool) {
		for c := range v.combinationsFor(req) {
			r, choice := c.rule, c.bucketChoice()
			if settled[choice] || slices.ContainsFunc(c.conditions, rulesOut) {
				continue
			}
			if r.Mode != Enforce || r.Blocks() || !r.limitsOneClient(req) {
				continue
			}
			keyed := req
			if r.needsKey(req) {
				if keyed = &withKey; keyed.KeyHash == nil {
					continue
				}
			}
			sample, named := c.sample(keyed), c.complete(keyed)
			// The text of a pattern matches it, but is no value that selects a bucket.
			if r.Lacks(named) != "" || !bytes.Equal(r.Bucket(nil, sample), r.Bucket(nil, named)) {
				settled[choice] = true
			} else if c.matches(v.matcher.lookup(sample)) && !yield(choice, OwnBucket{r, sample, len(sample.Tier) > len(req.Tier)}) {
				return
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
