package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/bucketname"
)

// spreadTime is ample for a policy to reach all nodes and gateways, and for the count of a shadow policy to reach
// its owner. Nothing confirms either, and both take milliseconds.
const spreadTime = time.Second

// maxProbeCost is the highest cost of a request that is counted. The counters refill too slowly to lose a unit.
const maxProbeCost = 10_000_000

// probePolicies are the temporary policies of one rlserver verify. Each has a scope of its own, and matches only
// requests whose query has the marker.
//
// An enforced policy that reads the query refuses every overlong query that it might match. So the first policies
// are shadow policies, and the one that denies is only for the visitor that they have seen.
type probePolicies struct {
	server *adminClient
	marker string   // the parameter, and the beginning of each policy's name
	stored []string // the names of the policies that may exist
}

// sighting is what rlserver has counted of one request. An attribute that it did not get is empty.
type sighting struct {
	units                           int64
	client, tier, endpoint, address string
	proxy, verdict                  string // see decide.ProxyAttr
}

func (s sighting) hasParameter(name string) bool {
	return slices.Contains(strings.Fields(s.proxy), name)
}

func newProbePolicies(server *adminClient) *probePolicies {
	server.beginBatch()
	return &probePolicies{server: server, marker: decide.VerifyMarker + strings.ToLower(rand.Text()[:12])}
}

func (p *probePolicies) attr() string { return "query." + p.marker }

func (p *probePolicies) has(name string) bool { return slices.Contains(p.stored, name) }

func (p *probePolicies) pathCounter() string { return p.marker + "-path" }

// counters returns the names of the shadow policies, each with what it counts by. Each attribute has its own,
// because a policy does not match a request that lacks one of these.
func (p *probePolicies) counters() map[string][]string {
	return map[string][]string{
		p.pathCounter():       {p.attr(), "client", "endpoint"},
		p.marker + "-address": {p.attr(), address.Attr},
		p.marker + "-tier":    {p.attr(), "tier"},
		p.marker + "-proxy":   {p.attr(), decide.ProxyAttr},
		p.marker + "-verdict": {p.attr(), decide.VerdictAttr},
	}
}

func (p *probePolicies) setCounters(ctx context.Context) error {
	for name, per := range p.counters() {
		if err := p.set(ctx, &policy.Policy{Name: name, Limit: 10, Burst: maxProbeCost, Per: per, Mode: policy.Shadow}); err != nil {
			return err
		}
	}
	return p.spread(ctx)
}

// setLimit allows the visitor one more request with the marker.
func (p *probePolicies) setLimit(ctx context.Context, visitor sighting) error {
	one := &policy.Policy{Name: p.marker + "-limit", Limit: visitor.units, Per: []string{}}
	if visitor.address != "" {
		one.Attrs = []policy.Attr{{Name: address.Attr, Pattern: visitor.address}}
	} else {
		one.Client = visitor.client
	}
	if err := p.set(ctx, one); err != nil {
		return err
	}
	return p.spread(ctx)
}

func (p *probePolicies) set(ctx context.Context, one *policy.Policy) error {
	one.Scope, one.Window = one.Name, int64(time.Hour)
	one.Attrs = append(one.Attrs, policy.Attr{Name: p.attr(), Pattern: "*"})
	// That outlasts the pauses and five slow requests. By default, it is a minute.
	one.ExpiresIn = int64(10*spreadTime + 5*p.server.timeout)
	if err := p.server.choose(ctx); err != nil {
		return err
	}
	q := request{method: http.MethodPut, path: "/v1/policies/" + one.Name, changes: true, alsoOK: http.StatusCreated}
	q.body, q.bodyType = one.AppendJSON(nil), "application/json"
	// An interruption lets the request end, or the deletion could overtake it.
	_, err := p.server.do(context.WithoutCancel(ctx), q)
	if err == nil || errors.Is(err, policy.ErrOutcomeUnknown) {
		p.stored = append(p.stored, one.Name)
	}
	return err
}

func (p *probePolicies) spread(ctx context.Context) error {
	return p.server.call.pause(ctx, spreadTime)
}

// sightings returns what the counters have seen, by the value of the marker.
func (p *probePolicies) sightings(ctx context.Context) (map[string]sighting, error) {
	if err := p.spread(ctx); err != nil {
		return nil, err
	}
	seen := map[string]sighting{}
	for name := range p.counters() {
		buckets, err := p.buckets(ctx, name)
		if err != nil {
			return nil, err
		}
		for i := range buckets {
			values, _ := input.ParsePairs(buckets[i].Bucket)
			mark := bucketname.Value(values, p.attr())
			s := seen[mark]
			if name == p.pathCounter() {
				s.units += buckets[i].Used
				s.client, s.endpoint = bucketname.Value(values, "client"), bucketname.Value(values, "endpoint")
			}
			s.address = cmp.Or(s.address, bucketname.Value(values, address.Attr))
			s.tier = cmp.Or(s.tier, bucketname.Value(values, "tier"))
			s.proxy = cmp.Or(s.proxy, bucketname.Value(values, decide.ProxyAttr))
			s.verdict = cmp.Or(s.verdict, bucketname.Value(values, decide.VerdictAttr))
			seen[mark] = s
		}
	}
	return seen, nil
}

func (p *probePolicies) buckets(ctx context.Context, name string) (all []activity.Usage, err error) {
	q := getRequest("/v1/usage/"+name, url.Values{})
	for from := ""; ; {
		page, err := p.server.usagePage(ctx, q, from)
		if err != nil {
			return nil, err
		}
		if all, from = append(all, page.Usage...), page.Next; from == "" {
			return all, nil
		}
	}
}

// checks returns how many checks have arrived. Unlike the units, that number waits for the gateways' next reports.
func (p *probePolicies) checks(ctx context.Context) (int, error) {
	if err := p.spread(ctx); err != nil {
		return 0, err
	}
	var list adminapi.PolicyList
	if _, err := p.server.decode(ctx, getRequest(adminapi.PolicyListPath, url.Values{"count": {"10000"}}), "rows", &list); err != nil {
		return 0, err
	}
	for i := range list.Rows {
		if row := &list.Rows[i]; row.Name == p.pathCounter() {
			return int(row.Decided), nil
		}
	}
	return 0, nil
}

// deleteAll deletes the policies, even after an interruption.
func (p *probePolicies) deleteAll(ctx context.Context) error {
	for _, name := range p.stored {
		q := request{method: http.MethodDelete, path: "/v1/policies/" + name, changes: true, alsoOK: http.StatusNoContent}
		if _, err := p.server.do(context.WithoutCancel(ctx), q); err != nil && !hasStatus(err, http.StatusNotFound) {
			return fmt.Errorf("the policies %s-* stay until they expire: %w", p.marker, err)
		}
	}
	return nil
}
