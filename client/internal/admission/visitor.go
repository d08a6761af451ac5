package admission

import (
	"net/netip"
	"slices"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/base/address"
	"github.com/rlserver/rlserver/internal/request/httprate"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// AddVisitor gives request the visitor's address and the host that it has asked for, as a proxy does. Either
// may be zero. An attribute of the same name in request.Attrs takes precedence.
func AddVisitor(request *client.Request, addr netip.Addr, host string) {
	has := func(name string) bool {
		return slices.ContainsFunc(request.Attrs, func(attr client.Attr) bool { return attr.Name == name })
	}
	if addr.IsValid() && !has(address.Attr) {
		request.Address = addr.String()
	}
	if host != "" && !has(urlpath.HostAttr) {
		name := httprate.Bounded(urlpath.HostName(host))
		request.Attrs = append(request.Attrs, client.Attr{Name: urlpath.HostAttr, Value: name})
	}
}
