package system

import "time"

// Peer is what the kernel knows about the other end of a TCP connection.
type Peer struct {
	Closed bool          // it has closed at least its sending side, even if its input has not been read yet
	Unread bool          // it has closed without reading all that was sent to it
	Silent time.Duration // since its last data arrived, to within 10 ms
}
