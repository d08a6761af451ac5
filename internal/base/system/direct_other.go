//go:build !linux

package system

import "net"

// Direct returns nc. On Linux, it makes the connection's system calls cheaper.
func Direct(nc net.Conn) net.Conn { return nc }
