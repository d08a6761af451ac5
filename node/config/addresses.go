package config

import (
	"net"
	"strings"
)

// splitList returns the non-empty items of a comma-separated list.
func splitList(list string) (all []string) {
	for a := range strings.SplitSeq(list, ",") {
		if a = strings.TrimSpace(a); a != "" {
			all = append(all, a)
		}
	}
	return all
}

// hostOf returns the host of a host:port, and reports whether the address is valid. An empty port
// is invalid, because a listener would then get a random port from the operating system.
func hostOf(addr string) (host string, ok bool) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "" || strings.ContainsAny(host, " \t/") {
		return "", false
	}
	_, err = net.LookupPort("tcp", port)
	return host, err == nil
}

// IsLoopback reports whether only this machine can reach host.
func IsLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isWildcard reports whether addr means all addresses of this machine.
func isWildcard(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && (host == "" || net.ParseIP(host).IsUnspecified())
}
