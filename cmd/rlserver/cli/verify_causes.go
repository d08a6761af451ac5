package cli

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/rlserver/rlserver/ops/adminapi"
)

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
