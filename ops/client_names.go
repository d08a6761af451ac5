package ops

import (
	"net/netip"

	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/policy"
)

// isNetwork reports whether text is an IP address or a network.
func isNetwork(text string) bool {
	_, ok := address.ParseRange(text)
	return ok
}

// isRange reports whether a CLIENT with this name matches more than one visitor. An IPv6 network of
// address.KeyBits is one visitor.
func isRange(client string) bool {
	network, ok := address.ParseRange(client)
	return ok && network.Bits() < min(network.Addr().BitLen(), address.KeyBits)
}

// isStoredName reports whether a record or a block has word as its name.
func isStoredName(view *policy.View, word string) bool {
	return hasRecord(view, word) || view.Get(clientBlock+word) != nil
}

// ForOneClient reports whether the CLIENT of rule is a single client, and not a list or a range.
func ForOneClient(rule *policy.Rule) bool { return rule.Client != "" && !isRange(rule.Client) }

// blockedValues returns the values of a block's CLIENT, or else those of its ATTR address. Of a packed list,
// it returns only the first ones.
func blockedValues(rule *policy.Rule) []string {
	if clients := rule.ClientValues(); clients != nil {
		return clients
	}
	var addresses []string
	for _, attr := range rule.Attrs {
		if attr.Name == address.Attr {
			addresses = append(addresses, attr.Pattern)
		}
	}
	return addresses
}

// isClient reports whether a value names the client of about, however its address is spelled.
func isClient(value string, about *policy.Request) bool {
	named, ok := address.ParseRange(value)
	if !ok {
		return value == string(about.Client)
	}
	own, _ := address.ParseRange(string(about.Client))
	return named == own || named == netip.PrefixFrom(about.Address, about.Address.BitLen())
}
