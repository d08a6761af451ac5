package forwardauth

import (
	"net/netip"
	"strings"

	"github.com/rlserver/rlserver/internal/base/address"
)

// visitorAddress returns the visitor's address. It reads X-Forwarded-For from the right, and never
// the entries left of that address, which a visitor can forge. If the address is unreadable, it
// fails rather than use that of a proxy, which may be exempt. If the proxy reports no address at all,
// the result is the zero Addr, unless required is set. That is the case for a proxy on a Unix socket. A socket is
// never trusted, but hops=2 skips nginx's entry "unix:".
func (p *Params) visitorAddress(e Envelope, required bool) (netip.Addr, error) {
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
	case p.addressHeader != "":
		return headerAddress(e, p.addressHeader)
	}
	addr, unreadable := proxies.Client(addr, list)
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
func headerAddress(e Envelope, name string) (netip.Addr, error) {
	value, found, err := header(e, name)
	if err != nil {
		return netip.Addr{}, err
	}
	// address.Parse would take the rest of a list for a port or a zone.
	addr, ok := address.Parse(value)
	if !ok || strings.Contains(value, ",") {
		return netip.Addr{}, mistakeIf(!found, noAddress(name, value))
	}
	return addr, nil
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
	if d.addressWarning.Due(d.cfg.Now()) {
		d.cfg.Log.Warn(d.cfg.Route+" got no visitor's address, so policies that need one do not apply",
			"policy", rule.Name, "addr", e.RemoteAddr(), "hint", "does the proxy listen on a Unix socket?")
	}
}
