package policy

import (
	"bytes"
	"cmp"
	"slices"
)

// Plans are the policies that share the buckets of one name. It is immutable.
type Plans struct {
	Count   int
	First   *Rule   // nil if Count is 0
	General []*Rule // the enforced ones without CLIENT

	view      *View
	endpoints []string // one value of each ENDPOINT; a pattern matches its own text
}

// Plans returns the policies with a BucketName that have not expired at now.
func (v *View) Plans(bucket string, now int64) *Plans {
	p := &Plans{view: v}
	for rule := range v.sharing(bucket) {
		if rule.Expired(now) {
			continue
		}
		p.Count++
		p.First = cmp.Or(p.First, rule)
		if rule.ClientValues() == nil && rule.Mode == Enforce {
			p.General = append(p.General, rule)
		}
		if values := rule.EndpointValues(); len(values) > 0 && !slices.Contains(p.endpoints, values[0]) {
			p.endpoints = append(p.endpoints, values[0])
		}
	}
	return p
}

// plansOfKey returns the policies of a bucket, including those that have expired.
func (v *View) plansOfKey(bucket []byte) *Plans {
	name := string(BucketNameOf(bucket))
	cached, _ := v.plans.Load(name)
	p, ok := cached.(*Plans)
	if !ok {
		p = v.Plans(name, 0)
		v.plans.Store(name, p)
	}
	return p
}

// Selected returns the policies that charge the bucket with the given key for about, first at its own endpoint and then
// at any other.
func (p *Plans) Selected(about *Request, key []byte) (rules []*Rule) {
	var picks [4]Pick
	var buf [128]byte
	req := *about
	add := func() {
		for _, pick := range p.view.Resolve(&req, picks[:0]) {
			for _, rule := range []*Rule{pick.Rule, pick.Shadow} {
				if rule != nil && !rule.Blocks() && !slices.Contains(rules, rule) && bytes.Equal(rule.Bucket(buf[:0], &req), key) {
					rules = append(rules, rule)
				}
			}
		}
	}
	add()
	for _, endpoint := range p.endpoints {
		req.Endpoint = []byte(endpoint)
		add()
	}
	return rules
}

// RequestOf returns a request at the time now with the values in a bucket's key, and with the record of its client.
func (v *View) RequestOf(key []byte, now int64) (about Request, hasRecord bool) {
	about.Now = now
	_, per, values, _ := ParseBucket(key)
	for i, value := range values {
		switch per[i] {
		case attrClient:
			about.Client = []byte(value)
		case "tier":
			about.Tier = []byte(value)
		case "endpoint":
			about.Endpoint = []byte(value)
		default:
			about.Attrs = append(about.Attrs, RequestAttr{Name: []byte(per[i]), Value: []byte(value)})
		}
	}
	if about.Client == nil {
		about.Client = v.records.clientOf(key)
	}
	hasRecord = v.Identify(&about)
	return about, hasRecord
}

// clientOf returns the client in a bucket's key, or else the one that has its API key. It is empty if there is neither.
func (r *Records) clientOf(bucket []byte) []byte {
	if client := perValueOf(bucket, attrClient); client != nil {
		return client
	}
	return []byte(r.Holder(string(perValueOf(bucket, PerAPIKey))))
}
