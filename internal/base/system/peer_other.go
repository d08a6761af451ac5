//go:build !linux

package system

import "net"

// PeerOf returns the zero Peer, because only Linux is asked.
func PeerOf(net.Conn) Peer { return Peer{} }
