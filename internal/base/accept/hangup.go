package accept

import (
	"errors"
	"io"

	"github.com/rlserver/rlserver/internal/base/system"
)

// ErrLeftHandshake means that a TLS client has disconnected after the server had accepted its hello.
var ErrLeftHandshake = errors.New("the client left without finishing the handshake")

// HungUp reports whether err means that the peer has closed or reset the connection.
func HungUp(err error) bool {
	for _, end := range [...]error{io.EOF, io.ErrUnexpectedEOF, io.ErrClosedPipe, system.ErrConnReset, system.ErrBrokenPipe} {
		if errors.Is(err, end) {
			return true
		}
	}
	return false
}
