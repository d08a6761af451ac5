package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/ops/adminapi"
	"github.com/rlserver/rlserver/policy"
)

const balancerGuide = "docs/guides/forward-auth.md#behind-a-load-balancer"

// checkCounts looks for requests that were counted more than once.
func (v *verification) checkCounts(ctx context.Context, visits []visit) (err error) {
	counted := slices.DeleteFunc(slices.Clone(visits), func(one visit) bool { return one.units == 0 })
	checks := len(counted)
	// Several units come from several checks, or from one with a higher cost.
	if slices.ContainsFunc(counted, func(one visit) bool { return one.units > 1 }) {
		if checks, err = v.probes.checks(ctx); err != nil {
			return err
		}
	}
	switch {
	case checks > len(counted):
		v.fail(fmt.Sprintf("rlserver counted %d requests %d times.", len(counted), checks),
			"Several checks are in their way, such as those of two proxies, or of a proxy and of the application's middleware. Keep one.")
	case checks < len(counted):
		v.fail(fmt.Sprintf("A request took %d units, and the number of its checks is unknown.", counted[0].units),
			"A node or a gateway has not reported its checks. rlserver policies list says which.")
	default:
		v.pass("Each request was counted once. The site answered with status %d.", counted[0].status)
	}
	return nil
}

func (v *verification) checkPath(visits []visit) {
	for _, one := range visits {
		if one.endpoint != v.site.endpoint {
			v.fail(fmt.Sprintf("rlserver saw %q in place of %q.", one.endpoint, v.site.endpoint),
				"Something changes the path before the check, such as a load balancer, or Caddy's handle_path or rewrite. "+
					"A policy for the visitor's path then does not apply. Put the check first.")
			return
		}
	}
	v.pass("rlserver saw the right path: %s", v.site.endpoint)
}

// checkToken sends one request with the token, unless plain has had it. It returns that visit, or else plain.
func (v *verification) checkToken(ctx context.Context, plain visit) (visit, error) {
	if v.site.bearer == "" {
		return plain, nil
	}
	user := plain
	if !v.site.alwaysSignsIn() {
		anonymous := v.site.header.Clone()
		v.site.header.Set("Authorization", v.site.bearer)
		got, siteErr := v.site.get(ctx, false)
		v.site.header = anonymous
		seen, err := v.probes.sightings(ctx)
		if err = cmp.Or(siteErr, err); err != nil {
			return plain, err
		}
		user = visit{got, seen[got.mark]}
	}
	_, isAddress := address.ParseRange(user.client)
	unchanged := user.client == plain.client && !v.site.alwaysSignsIn()
	switch {
	case user.status == http.StatusTooManyRequests && user.units == 0:
		v.fail("The request with the token was denied.", "One of your own limits or blocks has denied it. rlserver top says for which client.")
	case user.units == 0:
		v.fail(fmt.Sprintf("rlserver did not count the request with the token, which got status %d.", user.status),
			"An exemption lifts all limits for this user, or something answers before the check, such as the site's login.")
	case isAddress || unchanged:
		v.fail(fmt.Sprintf("The token gives no client, so the request has counted for %s.", user.client),
			cmp.Or(user.verdict, "The caller names no user. rlserver reads tokens only for forward-auth and Envoy's ext_authz."))
	default:
		v.pass("The token gives the client %s and the tier %s.", user.client, cmp.Or(user.tier, "(none)"))
		return user, nil
	}
	return plain, nil
}

// addresses returns what rlserver took for the visitor's address. The client counts too, unless it is a name.
func (s sighting) addresses() []string {
	return slices.DeleteFunc([]string{s.address, s.client}, func(text string) bool {
		_, isAddress := address.ParseRange(text)
		return !isAddress
	})
}

func (v *verification) checkAddress(visits []visit) bool {
	for _, one := range visits {
		if len(one.addresses()) == 0 {
			v.fail(fmt.Sprintf("rlserver saw no address, but only the client %q.", one.client),
				"The caller sends none. RL.CHECK needs ADDRESS. A proxy or an application on a Unix socket knows no address.")
			return false
		}
		for _, seen := range one.addresses() {
			if network, _ := address.ParseRange(seen); !network.Contains(one.visitor) {
				v.fail(fmt.Sprintf("rlserver saw the address %s in place of %s.", seen, one.visitor), v.whyOtherAddress(one, seen)...)
				return false
			}
		}
	}
	v.pass("rlserver saw this machine's address: %s", visits[0].visitor)
	if visits[0].visitor == visits[0].server {
		printWrapped(v.Stdout, "      Note:  ", "A load balancer on this machine would have the same address. If there is one, "+
			"run the command on another machine.")
	}
	return true
}

func (v *verification) whyOtherAddress(one visit, seen string) []string {
	network, _ := address.ParseRange(seen)
	balancer := fmt.Sprintf("%s is a load balancer or another proxy, and so all visitors share one bucket. "+
		"Tell your proxy or middleware to trust it: %s", seen, balancerGuide)
	router := fmt.Sprintf("A router translates this machine's address. If %s is the address that it gives you, add --address %s.",
		seen, network.Addr())
	isPublic := network.Addr().IsGlobalUnicast() && !network.Addr().IsPrivate()
	switch {
	case v.site.public.IsValid() || network.Contains(one.server) || network.Addr().IsLoopback():
		return []string{balancer}
	case isPublic && one.visitor.IsPrivate():
		return []string{router, balancer}
	}
	return []string{balancer, router}
}

// checkForgery compares the request with forged headers with a plain one.
func (v *verification) checkForgery(forged, plain visit) {
	switch {
	case strings.Contains(forged.address+" "+forged.client, forgedAddress):
		v.fail("A forged X-Forwarded-For replaced that address, so a visitor can avoid its limit.",
			"The proxy or the middleware believes such a header from anybody. Trust only your load balancer: "+balancerGuide,
			"This machine is within the network that you trust. Run the command outside it.")
	case strings.HasSuffix(forged.endpoint, forgedPath):
		v.fail("A forged X-Forwarded-Uri replaced the path, so a visitor can avoid its limit.",
			"The proxy trusts a load balancer that passes this header on. Let the balancer remove it: "+balancerGuide)
	case forged.units == 0 && forged.status >= http.StatusBadRequest && forged.status != plain.status:
		v.fail(fmt.Sprintf("A request with a forged X-Forwarded-For got status %d, and was not counted.", forged.status), denialCause(forged),
			"Something in front of the site refuses the forged headers.")
	case forged.units == 0:
		v.fail("A request with a forged X-Forwarded-For was not counted, so a visitor can avoid its limit.",
			"With that header, the request takes a way without a check, or an exemption matches "+forgedAddress+".")
	default:
		v.pass("A forged X-Forwarded-For did not replace that address.")
	}
}

// checkDenial sends one request within a limit, and one above it.
func (v *verification) checkDenial(ctx context.Context, plain visit) error {
	if err := v.probes.setLimit(ctx, plain.sighting); err != nil {
		return err
	}
	within, err := v.site.get(ctx, false)
	if err != nil {
		return err
	}
	if within.status == http.StatusTooManyRequests { // by a policy of the user's, which has also counted the first request
		within = plain.siteResponse
	}
	v.checkHeaders(within.header, plain.sighting)
	above, err := v.site.get(ctx, false)
	switch {
	case err != nil:
		return err
	case above.status != http.StatusTooManyRequests:
		v.fail(fmt.Sprintf("The request above the limit got status %d in place of 429.", above.status), whyOtherStatus(above.status, plain.status))
	case above.header.Get("Retry-After") == "":
		v.fail("The request above the limit got 429 without Retry-After.",
			"Something drops the header: in nginx, a location with an add_header of its own, and elsewhere an error page or "+
				"a handler of your own for denials.")
	default:
		v.pass("The request above the limit got 429 with Retry-After.")
	}
	return nil
}

// checkHeaders looks for the rate limit headers in the response to an allowed request that a limit has counted.
func (v *verification) checkHeaders(header http.Header, seen sighting) {
	const problem = "An allowed request got no rate limit headers."
	switch {
	case header.Get("Ratelimit-Policy") != "":
	case seen.hasParameter("deny"): // only nginx needs it
		v.fail(problem, "In nginx, a location with an add_header of its own loses those of server.conf. Move that line to the server block.",
			"A cache or a load balancer removes them.")
	default:
		printWrapped(v.Stdout, "      Note:  ", problem+" Traefik gives them only to the application. Elsewhere, something removes them.")
	}
}

// checkCosts looks for policies of any endpoint that wait for a cost which the proxy never sends.
func (v *verification) checkCosts(ctx context.Context, one visit) error {
	if one.proxy == "" {
		return nil
	}
	rules, err := v.server.policies(ctx)
	if err != nil {
		return err
	}
	for _, rule := range rules {
		if rule.Cost == "" || rule.Cost == policy.PriceAttr || one.hasParameter("attr."+rule.Cost) {
			continue
		}
		sample := adminapi.Subject{Client: one.client, Tier: cmp.Or(rule.TierValues()...), Endpoint: cmp.Or(rule.EndpointValues()...)}
		rows, err := v.explain(ctx, sample, one.visitor)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(rows, func(row adminapi.ExplainedRow) bool { return row.Policy == rule.Name && !row.Shadow }) {
			v.fail(fmt.Sprintf("This proxy cannot count %s, so the policy %s charges every request.", rule.Cost, rule.Name),
				"A proxy asks before the application answers, so it cannot tell, for example, a right password from a wrong one. Count in the "+
					"application, with a policy that the proxy's requests do not match: docs/guides/recipes/social-site.md#limit-failed-logins")
		}
	}
	return nil
}

func whyOtherStatus(status, allowed int) string {
	switch status {
	case allowed:
		return "The caller ignores the denial, or an error page hides it. In nginx, satisfy any can do that, or a named location as the page for 403."
	case http.StatusForbidden:
		return "nginx gets each denial as 403, and an error_page of the site keeps it from becoming 429. " +
			"See docs/reference/deployment.md#nginx. With another proxy, remove deny=403 from the check."
	case http.StatusInternalServerError:
		return "nginx turns a check's 429 into 500. Its check needs deny=403, as in the files of rlserver init."
	}
	return "An error page or a handler of your own replaces the denial. Many HTTP libraries wait and retry only after 429."
}

// Why a request was not counted is a guess from its response, because rlserver has not seen it.

const (
	noQueryCause = "The caller asks without the query, by which these requests are found. Go's middleware needs a rule without " +
		"Limit and Endpoint, RL.CHECK needs URI, and Envoy's rate limit filter needs a domain with policies: true."
	noAnswerCause = "The caller gets no answer from rlserver, and lets the request pass. It reaches no gateway or node, " +
		"or it rejects their certificate. Its log says which."
)

// whyUncounted returns the possible causes, the most likely first. With repeated, the same request was counted before.
func (v *verification) whyUncounted(ctx context.Context, one visit, repeated bool) []string {
	const cache = "A cache in front of the check has answered, and ignores the query. Choose a URL that is not cached."
	age, _ := strconv.Atoi(one.header.Get("Age")) // Varnish sends 0 with a page that it has just fetched
	unasked := causesByStatus(one, causesByServer(one.header.Values("Server")))
	if names := v.exemptions(ctx, one); len(names) > 0 {
		return []string{"The exemption " + strings.Join(names, " or ") + " lifts all limits for this request. Choose another URL or another machine."}
	}
	switch {
	case one.header.Get("X-Ratelimit-Refused") != "":
		return []string{"The proxy's password for rlserver is wrong, or its user lacks a right."}
	case one.status == http.StatusTooManyRequests:
		return []string{denialCause(one), noQueryCause}
	case one.header.Get("X-Ratelimit-Unchecked") != "":
		return []string{"The proxy reaches no gateway or node, and lets requests pass. Start the service rlserver-gateway on its machine."}
	case repeated && one.status < http.StatusBadRequest:
		return []string{cache, "The requests reach several proxies or applications, and only some of them ask this cluster."}
	case age > 0:
		return []string{cache, unasked[0]}
	case one.header.Get("Ratelimit-Policy") != "":
		return []string{noQueryCause, "The caller asks another cluster than that of --url, or a gateway that is cut off from this one."}
	}
	return unasked
}

// exemptions returns the names of those that match the request, if they have lifted the temporary policies.
func (v *verification) exemptions(ctx context.Context, one visit) (names []string) {
	rows, _ := v.explain(ctx, adminapi.Subject{Client: one.visitor.String()}, one.visitor) // without them, the other causes remain
	for i := range rows {
		if v.probes.has(rows[i].Policy) {
			return nil
		}
		if isExemption(&rows[i]) {
			names = append(names, rows[i].Policy)
		}
	}
	return names
}

// denialCause is about a request that was refused before the shadow policies, which count only allowed ones.
func denialCause(one visit) string {
	return fmt.Sprintf("One of your own limits or blocks has denied the request. rlserver explain %s says which, "+
		"and until when. The URL's limits must allow this machine three requests.", one.visitor)
}

// causesByStatus returns what an unusual status suggests, and otherwise the causes for a request that has passed.
func causesByStatus(one visit, passed []string) []string {
	const (
		login    = "The site's login refuses the request before the check. Send a login with --header, or choose a public URL."
		appFails = "Nothing asks rlserver, and this status is the application's. Choose a URL that works."
	)
	switch status := one.status; {
	case status == http.StatusInternalServerError:
		return []string{"The proxy's password for rlserver is wrong, or the proxy fails closed and cannot reach rlserver. " +
			"If the check reads the visitor's Authorization, the password belongs in X-Proxy-Authorization.", appFails}
	case status > http.StatusInternalServerError:
		return []string{"The proxy fails closed, and its gateway or the nodes are down or starting.", appFails}
	case status == http.StatusBadRequest:
		return []string{"The proxy sends rlserver a wrong parameter, or a concurrency policy matches, which no proxy can use.", appFails}
	case status == http.StatusUnauthorized:
		return []string{login, passed[0]}
	case status == http.StatusForbidden:
		return []string{login, denialCause(one), passed[0]}
	case status >= http.StatusMultipleChoices && status < http.StatusBadRequest:
		redirect := fmt.Sprintf("The site redirects to %q before the check. Verify the URL at which the visitor ends.", one.header.Get("Location"))
		return []string{redirect, passed[0]}
	}
	return passed
}

func causesByServer(names []string) []string {
	const middleware = "If the application should ask, its middleware does not cover this route, or is Go's and has Endpoint."
	switch server := strings.ToLower(strings.Join(names, " ")); {
	case strings.Contains(server, "nginx"), strings.Contains(server, "openresty"):
		return []string{
			"nginx does not ask. The server block for this host and port must include server.conf above every rewrite, and nginx " +
				"must be reloaded. An auth_request of the site's own replaces the check. The script deploy names such lines.",
			noAnswerCause, middleware,
		}
	case strings.Contains(server, "caddy"):
		return []string{"Caddy does not ask. The import of check.caddy is missing, or a handle block runs before it. " +
			"See docs/operating/production.md#caddy.", middleware}
	case strings.Contains(server, "envoy"):
		return []string{noAnswerCause, "Envoy does not ask. Its listener lacks the filter, or the route turns it off.", noQueryCause}
	}
	return []string{
		"No proxy asks. nginx needs its include, Caddy its import, and a router of Traefik the middleware rlserver.",
		middleware, noAnswerCause,
	}
}
