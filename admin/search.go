package admin

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/input"
	"github.com/rlserver/rlserver/policy"
)

// topSubject returns the subject that finds exactly the bucket of a row of RL.TOP.
func topSubject(top activity.Top) adminapi.Subject {
	if top.Policy == "" {
		return adminapi.Subject{Key: top.Bucket}
	}
	return adminapi.Subject{Client: top.Client, Policy: top.Policy, Bucket: top.Bucket}
}

// search is the content of the status page's search box: a client, and what else its requests
// carry. It is always sent in the URL's query, where percent-encoding preserves any bytes.
type search struct {
	Client, Tier, Endpoint string
	Attrs                  string // name=value pairs separated by spaces
}

func searchOf(r *http.Request) search {
	q := r.URL.Query()
	return search{q.Get("client"), q.Get("tier"), strings.TrimSpace(q.Get("endpoint")), q.Get("attrs")}
}

// url returns path with the search as its query. more holds further names and values, alternating.
func (s search) url(path string, more ...string) string {
	q := url.Values{}
	for pair := range slices.Chunk(append(more, "client", s.Client, "tier", s.Tier, "endpoint", s.Endpoint, "attrs", s.Attrs), 2) {
		if pair[1] != "" {
			q.Set(pair[0], pair[1])
		}
	}
	return (&url.URL{Path: path, RawQuery: q.Encode()}).String()
}

// editable returns the search without the values that a text field cannot hold. A browser would
// change them, and the next search would explain another client.
func (s search) editable() *search {
	for _, value := range []*string{&s.Client, &s.Tier, &s.Endpoint, &s.Attrs} {
		if readable(*value) != strings.ReplaceAll(*value, `\`, `\\`) {
			*value = ""
		}
	}
	return &s
}

// request returns the request that the search describes, if the visitor may see its client.
func (s search) request(visitor Visitor) (*policy.Request, error) {
	switch {
	case s.Client == "":
		return nil, problemf(http.StatusBadRequest, "enter a client")
	case !visitor.sees(s.Client):
		return nil, problemf(http.StatusForbidden, "the key patterns of your user do not match this client")
	}
	pairs, ok := input.ParsePairs(s.Attrs)
	if !ok {
		return nil, problemf(http.StatusBadRequest, `attributes must be pairs such as region=eu city="New York"; got %q`, s.Attrs)
	}
	req := &policy.Request{
		Client: []byte(s.Client), Tier: []byte(s.Tier), Endpoint: policy.RequestEndpoint([]byte(s.Endpoint)),
	}
	for _, pair := range pairs {
		req.Attrs = append(req.Attrs, policy.RequestAttr{Name: []byte(pair.Key), Value: []byte(pair.Value)})
	}
	if assumeAddress(req); !visitor.sees(string(req.Client)) {
		return nil, problemf(http.StatusForbidden, "the key patterns of your user do not match the client %s", req.Client)
	}
	return req, nil
}

// assumeAddress makes req what forward-auth sends for a visitor, if its client is an address or a
// network and it lacks the attribute address.
func assumeAddress(req *policy.Request) {
	network, ok := address.ParseRange(string(req.Client))
	if !ok || slices.ContainsFunc(req.Attrs, func(a policy.RequestAttr) bool { return string(a.Name) == address.Attr }) {
		return
	}
	if network.IsSingleIP() {
		req.Address = network.Addr()
		req.Client = []byte(address.Key(req.Address))
	}
	req.Attrs = append(req.Attrs, policy.RequestAttr{Name: []byte(address.Attr), Value: req.Client})
}

// searchFor returns a search that matches rule and selects the given bucket, so that a click on a
// denied client explains the policy that denied it. rule may be nil.
func searchFor(client string, rule *policy.Rule, bucket string) search {
	if rule == nil {
		rule = &policy.Rule{}
	}
	// A pattern or a range matches its own text, so the first one serves as the value if the bucket has none.
	s := search{Client: client, Tier: first(rule.TierValues()), Endpoint: first(rule.EndpointValues())}
	attrs := map[string]string{}
	for i, a := range rule.Attrs {
		if i == 0 || a.Name != rule.Attrs[i-1].Name {
			attrs[a.Name] = a.Pattern
		}
	}
	if network, ok := address.ParseRange(client); ok {
		delete(attrs, address.Attr)
		if network.IsSingleIP() && address.Key(network.Addr()) != client {
			attrs[address.Attr] = client // keeps assumeAddress from selecting another client
		}
	}
	if rule.Per != nil {
		pairs, _ := input.ParsePairs(bucket) // the end of a long bucket is cut off
		for _, pair := range pairs {
			switch name, value := pair.Key, pair.Value; name {
			case "client":
			case "tier":
				s.Tier = value
			case "endpoint":
				s.Endpoint = value
			default:
				attrs[name] = value
			}
		}
	}
	var pairs []input.Pair
	for _, name := range slices.Sorted(maps.Keys(attrs)) {
		pairs = append(pairs, input.Pair{Key: name, Value: attrs[name]})
	}
	s.Attrs = input.FormatPairs(pairs)
	return s
}

func first(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}
