package system

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// PeerOf returns the state of a connection's other end, or the zero Peer if nc is closed or is not TCP.
func PeerOf(nc net.Conn) Peer {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return Peer{}
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return Peer{}
	}
	var info *unix.TCPInfo
	closed := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if closed != nil || err != nil {
		return Peer{}
	}
	reset, closing := info.State == unix.BPF_TCP_CLOSE, info.State == unix.BPF_TCP_CLOSE_WAIT
	return Peer{
		Closed: reset || closing,
		Unread: reset || closing && info.Unacked > 0,
		Silent: time.Duration(info.Last_data_recv) * time.Millisecond,
	}
}
