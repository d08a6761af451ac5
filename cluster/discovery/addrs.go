package discovery

import "net"

// Addrs holds a node's addresses for Redis clients. An address is empty if the node lacks that listener.
type Addrs struct {
	Plain string `json:"plain,omitempty"`
	TLS   string `json:"tls,omitempty"`
}

// For returns the address for a client that does or does not use TLS.
func (a Addrs) For(secure bool) string {
	if secure {
		return a.TLS
	}
	return a.Plain
}

// Announced returns the addresses at which clients reach the listeners a. announce is --announce-addr, and may be
// empty. It stands for the plain listener, unless there is none or it has the port of the TLS listener. The other
// listener keeps its port.
func (a Addrs) Announced(announce string) Addrs {
	if announce == "" || a == (Addrs{}) {
		return Addrs{Plain: a.Plain, TLS: Reachable(a.TLS, a.Plain)}
	}
	_, port, _ := net.SplitHostPort(announce)
	_, tlsPort, _ := net.SplitHostPort(a.TLS)
	if a.Plain == "" || port == tlsPort {
		return Addrs{Plain: onHostOf(announce, a.Plain), TLS: announce}
	}
	return Addrs{Plain: announce, TLS: onHostOf(announce, a.TLS)}
}

// onHostOf returns the port of listener on the announced host. A listener on a loopback address keeps that.
func onHostOf(announce, listener string) string {
	host, port, err := net.SplitHostPort(listener)
	if err != nil || net.ParseIP(host).IsLoopback() {
		return listener
	}
	announced, _, _ := net.SplitHostPort(announce)
	return net.JoinHostPort(announced, port)
}

// Reachable returns addr. If its host is a wildcard such as 0.0.0.0, the host of known replaces it.
func Reachable(addr, known string) string {
	if host, _, _ := net.SplitHostPort(addr); known != "" && net.ParseIP(host).IsUnspecified() {
		return onHostOf(known, addr)
	}
	return addr
}
