package client

import "github.com/rlserver/rlserver/internal/base/address"

// reach says from which senders a request matches a policy, given that it matched from one of them.
// A fallback applies the policy to no others.
type reach int8

// The reaches, from the widest.
const (
	everybody   reach = iota // the policy has no condition on the client or the address
	sameClient               // it has CLIENT
	sameNetwork              // it has a condition on the address; for IPv6, the /64 decides
	sameAddress              // it tells the addresses within a /64 apart
)

func reachOf(p *Policy) reach {
	found := everybody
	narrow := func(to reach, value string) {
		if network, ok := address.ParseRange(value); ok && network.Bits() > address.KeyBits {
			to = sameAddress
		}
		found = max(found, to)
	}
	if p.Client != "" {
		narrow(sameClient, p.Client)
	}
	for _, value := range p.Clients {
		narrow(sameClient, value)
	}
	for _, attr := range p.Attrs {
		if attr.Name == address.Attr {
			narrow(sameNetwork, attr.Value)
		}
	}
	return found
}

// narrowestReach returns the narrowest reach that makes a difference for q.
func (q *decisionKey) narrowestReach() reach {
	if q.address() == "" {
		return sameClient
	}
	return sameAddress
}

// anyAddress stands for all addresses in a key. It is not empty, because a policy with PER address does
// not match a request without one.
const anyAddress = "*"

// within returns the key that q shares with the same request from all senders within r.
func (q *decisionKey) within(r reach) decisionKey {
	key := *q
	switch {
	case q.address() == "" || r == sameAddress:
	case r == sameNetwork:
		key.replaceAddress(q.network())
	default:
		key.replaceAddress(anyAddress)
	}
	if r == everybody {
		key.subject = ""
	}
	return key
}
