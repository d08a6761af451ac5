package forwardauth

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/policy"
)

// visitorAddress returns the visitor's address. It reads X-Forwarded-For from the right, and never
// the entries left of that address, which a visitor can forge. If the address is unreadable, it
// fails rather than use that of a proxy, which may be exempt. If the proxy reports no address at all,
// the result is the zero Addr, unless required is set. That is the case for a proxy on a Unix socket. A socket is
// never trusted, but hops=2 skips nginx's entry "unix:".
func (c *call) visitorAddress(e Envelope, required bool) (netip.Addr, error) {
	p := &c.params
	list, _ := e.Header(ForwardedFor)
	entry := entryFromRight(list, p.hops)
	addr, ok := address.Parse(entry)
	proxies := address.Proxies{Trusted: p.trusted}
	unreported := !ok && address.IsSocket(entry) && address.IsSocket(entryFromRight(list, 1))
	switch {
	case unreported && !required:
		return netip.Addr{}, nil
	case !ok:
		return netip.Addr{}, mistakeIf(unreported && p.clientIsAddress(), noAddress(ForwardedFor, entry))
	case !proxies.Trusts(addr):
		return addr, nil
	}
	addr, unreadable := proxies.Client(addr, list)
	if p.addressHeader != "" {
		return c.headerAddress(e, addr, unreadable == "" && proxies.Trusts(addr))
	}
	if unreadable != "" {
		return netip.Addr{}, noAddress(ForwardedFor, unreadable)
	}
	return addr, nil
}

// entryFromRight returns entry number hops from the right, or the first if there are fewer.
func entryFromRight(list string, hops int64) (entry string) {
	for list != "" && hops > 0 {
		comma := strings.LastIndexByte(list, ',')
		if last := strings.TrimSpace(list[comma+1:]); last != "" {
			entry, hops = last, hops-1
		}
		list = list[:max(comma, 0)]
	}
	return entry
}

// headerAddress returns the address in a header that a trusted proxy has set. There is no fallback to
// X-Forwarded-For, which such a proxy may pass on as the visitor sent it.
//
// If that list has only proxies, a request without the header may be a health check of the first, which is origin.
// But visitors look the same if the header's name is wrong, so it passes only where it takes no bucket.
func (c *call) headerAddress(e Envelope, origin netip.Addr, onlyProxies bool) (netip.Addr, error) {
	name := c.params.addressHeader
	value, count := e.Header(name)
	isList := name == "Forwarded" // proxies append to it, and overwrite any other
	switch {
	case count == 0 && onlyProxies && c.isExemptEndpoint(origin):
		return origin, nil
	case count == 0 && onlyProxies:
		return netip.Addr{}, mistake{invalidf("%s must hold the visitor's IP address, "+
			"unless the balancer itself asks for an exempt endpoint", name)}
	case !isList && strings.Contains(value, ","):
		return netip.Addr{}, noAddress(name, value)
	}
	addr, unreadable := address.Proxies{Trusted: c.params.trusted, Field: name}.Client(netip.Addr{}, value)
	if unreadable != "" || !addr.IsValid() {
		return netip.Addr{}, mistake{noAddress(name, value)}
	}
	return addr, nil
}

// isExemptEndpoint reports whether an exemption for the request's endpoint lifts all limits, for anybody or for from.
func (c *call) isExemptEndpoint(from netip.Addr) bool {
	req, view := decide.Request{About: c.req.About}, c.engine.Policies()
	req.About.Now = c.engine.Config().Clock()
	picks := view.Resolve(&req.About, nil) // an exemption of from could hide one of the endpoint
	req.SetVisitor(&decide.Visitor{Address: from}, c.keep)
	return slices.ContainsFunc(view.Resolve(&req.About, picks), func(p policy.Pick) bool {
		return p.Exempt != nil && p.Exempt.Scope == "" && p.Exempt.Endpoint != ""
	})
}

func noAddress(name, value string) error {
	return invalidf("%s must hold the visitor's IP address, got %s", name, quote(value))
}

// warnWithoutAddress logs, at most once a minute, that a policy needs the address that a request lacks.
func (d *Decider) warnWithoutAddress(e Envelope) {
	view := d.cfg.Engine.Policies()
	rule := view.NeedingAddress()
	if rule == nil {
		return
	}
	if d.addressWarning.Due(d.now()) {
		d.cfg.Log.Warn(d.route+" got no visitor's address, so policies that need one do not apply",
			"policy", rule.Name, "addr", e.RemoteAddr(), "hint", "does the proxy listen on a Unix socket?")
	}
}
