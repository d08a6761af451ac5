package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/request/urlpath"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
	"github.com/rlserver/rlserver/report/activity"
	"github.com/rlserver/rlserver/report/bucketname"
)

const verifyHelp = `Sends five GET requests to URL, which is a page or a route of your own site,
and checks what rlserver saw of them and what came back. Run it where a visitor
would be, outside your load balancer. It follows no redirect.

Temporary policies count the requests by a random parameter of the query. The
command deletes them at its end. If it is killed, they expire after ten seconds
and five times --timeout. Your own policies count the requests as they would any
visitor's. A second check that does not send the query goes unnoticed.

With --token-file, a sixth request has that token, and counts for its user. The
other five have it only if the site refuses them before it asks rlserver.

Examples:
  rlserver verify https://api.example.com/orders
  rlserver verify https://api.example.com/orders --address 203.0.113.7
  rlserver verify https://api.example.com/orders --token-file ada.jwt
`

const verifyExits = `
Exit codes:
  0  all checks have passed
  1  a check has failed, or could not be made
  2  a change of a temporary policy was sent but not confirmed
`

// verification is one run of rlserver verify.
type verification struct {
	*call

	site   *site
	probes *probePolicies
	failed bool
}

// visit is one request to the site, and what rlserver has counted of it.
type visit struct {
	siteResponse
	sighting
}

func verify(c *call) action {
	var options siteOptions
	options.register(c.flags)
	return func(ctx context.Context) error {
		probes := newProbePolicies(&c.server)
		site, err := options.open(c, probes.marker)
		if err != nil {
			return err
		}
		v := &verification{call: c, site: site, probes: probes}
		err = v.run(ctx)
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		if err = errors.Join(err, probes.deleteAll(ctx)); err == nil && v.failed {
			return errPrinted
		}
		return err
	}
}

// run makes the checks in their order. Its error is one that keeps it from making them.
func (v *verification) run(ctx context.Context) error {
	visits, err := v.watch(ctx)
	if err != nil {
		return err
	}
	plain, forged := visits[:2], visits[2]
	if i := slices.IndexFunc(plain, func(one visit) bool { return one.units == 0 }); i >= 0 {
		wantsLogin := plain[i].status == http.StatusUnauthorized || plain[i].status == http.StatusForbidden
		if wantsLogin && v.site.bearer != "" && !v.site.alwaysSignsIn() {
			v.site.header.Set("Authorization", v.site.bearer)
			return v.run(ctx)
		}
		causes := v.whyUncounted(ctx, plain[i], i > 0)
		v.fail(fmt.Sprintf("rlserver did not count a request, which got status %d.", plain[i].status), causes...)
		v.printFindings(ctx)
		v.skip("The path", "The address", "A forged address", "The denial")
		return nil
	}
	if err := v.checkCounts(ctx, visits); err != nil {
		return err
	}
	v.checkPath(plain)
	user, err := v.checkToken(ctx, plain[0])
	if err != nil {
		return err
	}
	if !v.checkAddress(plain) {
		// A limit for that address would also match other visitors.
		v.skip("A forged address", "The denial")
		return nil
	}
	v.checkForgery(forged, plain[0])
	if err := v.checkDenial(ctx, plain[0]); err != nil {
		return err
	}
	if err := v.checkCosts(ctx, plain[0]); err != nil {
		return err
	}
	return v.printLimits(ctx, user)
}

// watch sends two plain requests and one with forged headers, under policies that only count.
func (v *verification) watch(ctx context.Context) ([]visit, error) {
	if err := v.probes.setCounters(ctx); err != nil {
		return nil, err
	}
	visits := make([]visit, 3)
	var err error
	for i, forge := range []bool{false, false, true} {
		if visits[i].siteResponse, err = v.site.get(ctx, forge); err != nil {
			return nil, err
		}
	}
	seen, err := v.probes.sightings(ctx)
	for i := range visits {
		visits[i].sighting = seen[visits[i].mark]
	}
	return visits, err
}

func (v *verification) pass(format string, args ...any) {
	fmt.Fprintln(v.Stdout, "ok   ", input.Visible(fmt.Sprintf(format, args...)))
}

func (v *verification) fail(line string, causes ...string) {
	v.failed = true
	fmt.Fprintln(v.Stdout, "FAIL ", input.Visible(line))
	for i, cause := range causes {
		label := "      Cause: "
		if i > 0 {
			label = "      Or:    "
		}
		printWrapped(v.Stdout, label, cause)
	}
}

func (v *verification) skip(checks ...string) {
	for _, check := range checks {
		fmt.Fprintln(v.Stdout, "skip ", check, "was not checked.")
	}
}

// printFindings prints the problems of rlserver status, and its notes about a node's callers, because the few refused
// logins that this command causes are only a note. If the status cannot be read, the causes stand alone.
func (v *verification) printFindings(ctx context.Context) {
	var s adminapi.Status
	if _, err := v.server.decode(ctx, getRequest(statusPath, nil), "needs_attention", &s); err != nil {
		return
	}
	for _, f := range s.Findings {
		aboutCallers := f.Topic == adminapi.TopicServer && f.Node != ""
		if !f.Note || aboutCallers {
			printWrapped(v.Stdout, "      Found: ", f.Problem+" "+f.Action)
		}
	}
}

// explain returns the policies that apply to the visitor's next request, by default for the URL.
func (v *verification) explain(ctx context.Context, about adminapi.Subject, visitor netip.Addr) ([]adminapi.ExplainedRow, error) {
	about.Endpoint = cmp.Or(about.Endpoint, "GET "+v.site.marked("0").RequestURI())
	about.Attrs = input.FormatPairs([]input.Pair{
		{Key: address.Attr, Value: visitor.String()}, {Key: urlpath.HostAttr, Value: urlpath.HostName(v.site.host)},
	})
	var e adminapi.Explanation
	_, err := v.server.decode(ctx, getRequest(adminapi.ExplainPath, about.Query()), "verdict", &e)
	return slices.DeleteFunc(e.Rows, func(row adminapi.ExplainedRow) bool { return row.Other }), err
}

func isExemption(row *adminapi.ExplainedRow) bool { return row.State == "exempt" }

// printLimits says which policies limit the URL, because a site whose checks all pass may still have none.
func (v *verification) printLimits(ctx context.Context, one visit) error {
	rows, err := v.explain(ctx, adminapi.Subject{Client: one.client, Tier: one.tier}, one.visitor)
	if err != nil {
		return err
	}
	var names []string
	for i := range rows {
		if row := &rows[i]; !row.Shadow && !isExemption(row) && !v.probes.has(row.Policy) {
			names = append(names, row.Policy)
		}
	}
	fmt.Fprintln(v.Stdout)
	if len(names) == 0 {
		printWrapped(v.Stdout, "Note: ", "None of your policies limits this request yet. rlserver policies list shows them, "+
			"and marks those in shadow mode.")
	} else {
		printWrapped(v.Stdout, "", "Your policies that limit this request: "+strings.Join(names, ", "))
	}
	return nil
}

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
