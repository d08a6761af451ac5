package cli

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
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
	if _, err := v.site.get(ctx, false); err != nil {
		return err
	}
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
