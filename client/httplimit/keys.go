package httplimit

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/rlserver/rlserver/client/internal/address"
)

// Key finds in a request who is limited; "" if it is not there.
type Key func(*http.Request) string

// Header is the value of a field, such as an API key. Only what was checked
// before is worth a limit: who invents a new value for each request gets a new
// limit with each.
func Header(name string) Key {
	return func(r *http.Request) string { return r.Header.Get(name) }
}

// User is the name of basic authentication. It does not check the password: put
// it behind what does.
func User() Key {
	return func(r *http.Request) string {
		name, _, _ := r.BasicAuth()
		return name
	}
}

// Route is the pattern by which mux serves a request, such as "GET /items/{id}".
// Handlers that a mux serves already know theirs: there it may be nil.
func Route(mux *http.ServeMux) Key {
	return func(r *http.Request) string {
		if mux == nil {
			return r.Pattern
		}
		_, pattern := mux.Handler(r)
		return pattern
	}
}

// First is the first key that finds something.
func First(keys ...Key) Key {
	return func(r *http.Request) string {
		for _, key := range keys {
			if found := key(r); found != "" {
				return found
			}
		}
		return ""
	}
}

// Each limits each combination of what the keys find.
func Each(keys ...Key) Key {
	return func(r *http.Request) string {
		found := make([]string, len(keys))
		for i, key := range keys {
			// A value must not pass for two.
			found[i] = strings.NewReplacer(`\`, `\\`, "|", `\|`).Replace(key(r))
		}
		return strings.Join(found, "|")
	}
}

// Proxies are those between the clients and this server.
type Proxies struct {
	// Trusted are the proxies' addresses. Nobody else is believed.
	Trusted []netip.Prefix
	// Field is the one that all of them append to: "X-Forwarded-For", the default,
	// or "Forwarded". The other one may be the client's own invention.
	Field string
	// TrustUnix treats every peer on a Unix socket as a trusted proxy. Such a peer
	// has no address, so otherwise all its clients share one bucket.
	TrustUnix bool
}

// Address is the address of the client: that of the peer or, if that is a trusted
// proxy, the last one in the field that is none. Of IPv6 it is the /64, which is
// what one customer gets; ports, zones and IPv4 in IPv6 make no difference.
func Address(proxies Proxies) Key {
	return func(r *http.Request) string {
		_, unix := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
		return address.Proxies(proxies).ClientKey(r.RemoteAddr, unix, r.Header.Values)
	}
}
