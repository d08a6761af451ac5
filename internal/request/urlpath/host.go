package urlpath

import "strings"

// HostAttr is the attribute in which forward-auth passes the HostName of a visitor's request.
const HostAttr = "host"

// HostName returns host in lower case, without a port, a final dot or the brackets of an IPv6
// address. The port may be any text, because some proxies ignore it when they route.
func HostName(host string) string {
	if rest, ok := strings.CutPrefix(host, "["); ok {
		host, _, _ = strings.Cut(rest, "]")
	} else {
		host, _, _ = strings.Cut(host, ":")
	}
	return strings.ToLower(strings.TrimRight(host, "."))
}
