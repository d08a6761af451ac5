package admin

import (
	"net/netip"
	"slices"

	"github.com/rlserver/rlserver/internal/address"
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

// forOneClient reports whether the CLIENT of rule is a single client, and not a list or a range.
func forOneClient(rule *policy.Rule) bool { return rule.Client != "" && !isRange(rule.Client) }

// forClient reports whether rule is for the client of about alone, however its address is spelled.
func forClient(rule *policy.Rule, about *policy.Request) bool {
	if !forOneClient(rule) {
		return false
	}
	named, ok := address.ParseRange(rule.Client)
	if !ok {
		return rule.Client == string(about.Client)
	}
	own, _ := address.ParseRange(string(about.Client))
	return named == own || named == netip.PrefixFrom(about.Address, about.Address.BitLen())
}

// namesClient reports whether a CLIENT value of rule can match a request of the client.
func namesClient(rule *policy.Rule, client string) bool {
	own, isAddress := address.ParseRange(client)
	if !isAddress {
		return slices.Contains(rule.ClientValues(), client)
	}
	return slices.ContainsFunc(rule.ClientValues(), func(value string) bool {
		named, ok := address.ParseRange(value)
		return ok && named.Overlaps(own)
	})
}
