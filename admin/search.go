package admin

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/activity"
	"github.com/rlserver/rlserver/internal/address"
	"github.com/rlserver/rlserver/internal/adminapi"
	"github.com/rlserver/rlserver/internal/display"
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

// search is what the status page's search box, a link or a command asks for.
type search adminapi.Subject

func searchOf(r *http.Request) search {
	s := search(adminapi.SubjectOf(r.URL.Query()))
	s.Endpoint = strings.TrimSpace(s.Endpoint)
	return s
}

// pageSearch is searchOf for the status page, whose search box takes any word. An API key becomes its client, so
// that no link or form repeats it; the search is empty if the visitor may not see that client. A range becomes
// the range, except in the forms of a client that has such a name and in their results.
func (s *Server) pageSearch(r *http.Request) (q search, typedKey bool) {
	q = searchOf(r)
	view := s.policyView()
	if holder := typedHolder(view, q); holder != "" {
		if q.Client = holder; !visitorOf(r).sees(holder) {
			return search{}, true
		}
		return q, true
	}
	_, hasRecord := view.Records().Get(q.Client)
	typed := r.Method != http.MethodPost && r.URL.Path == "/" && !r.URL.Query().Has("done") && q.Policy == ""
	word := strings.TrimSpace(q.Client)
	if typed && !hasRecord && adminapi.MeansRange(word) && (isRange(word) || !isNetwork(word)) {
		return search{Range: word}, false
	}
	return q, false
}

func (s search) url(path string) string { return adminapi.Subject(s).URL(path) }
func (s search) query() string          { return adminapi.Subject(s).Query().Encode() }
func (s search) empty() bool            { return adminapi.Subject(s).Empty() }

// editable returns the search without the values that a text field cannot hold. A browser would
// change them, and the next search would explain another client.
func (s search) editable() *search {
	s.Client = cmp.Or(s.Client, s.Range)
	for _, value := range []*string{&s.Client, &s.Tier, &s.Endpoint, &s.Attrs} {
		if display.Readable(*value) != strings.ReplaceAll(*value, `\`, `\\`) {
			*value = ""
		}
	}
	return &s
}

// request returns the request that the search describes.
func (s search) request() (*policy.Request, error) {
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
	assumeAddress(req)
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

// searchFor returns a search that matches rule and has the given values of its PER, so that a click on
// a denied client explains the policy that denied it.
func searchFor(client string, rule *policy.Rule, values []input.Pair) search {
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
	for _, pair := range values {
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
