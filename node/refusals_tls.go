package node

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rlserver/rlserver/internal/base/accept"
	"github.com/rlserver/rlserver/resp/server"
)

// tlsWatch notices the callers of one port that get no decision because of TLS.
type tlsWatch struct {
	door

	protocol string // "resp", "http" or "grpc"
	secure   bool
	tlsFlag  string

	lastUnused atomic.Pointer[unusedConn]
}

// unusedConn is a connection that has ended after its handshake, without a request.
type unusedConn struct {
	host string
	at   int64
}

// quickRepeat is less than the interval of any usual health check.
const quickRepeat = 750 * time.Millisecond

func (n *Node) watchPort(port *proxyPort, secure bool) *tlsWatch {
	return &tlsWatch{door: n.door("on --" + port.flag()), protocol: port.protocol, secure: secure, tlsFlag: "--" + port.protocol + "-tls"}
}

// began takes the first input of a connection, below any TLS.
func (w *tlsWatch) began(addr string, input []byte) {
	hello := bytes.HasPrefix(input, []byte("\x16\x03"))
	switch {
	case !hello && !beginsRequest(w.protocol, input):
		w.probed(addr)
	case hello && !w.secure:
		w.refuse(addr, misfit{"it speaks TLS, but the port expects plain text", "Turn TLS off in the caller, or use " + w.tlsFlag + "."})
	case !hello && w.secure:
		w.refuse(addr, misfit{"it speaks plain text, but the port expects TLS", "Turn TLS on in the caller, as " + w.tlsFlag + " demands."})
	}
}

// beginsRequest reports whether input is what a caller of rlserver sends first.
func beginsRequest(protocol string, input []byte) bool {
	begins := func(text string) bool { return bytes.HasPrefix(input, []byte(text)) }
	switch protocol {
	case "resp":
		return begins("*")
	case "grpc":
		return begins("PRI * HTTP/2")
	}
	_, input, _ = bytes.Cut(input, []byte(" ")) // the method
	return begins("/v1/") || begins("/json ") || begins("/healthcheck ")
}

const trustCure = "Make the caller trust the CA of --tls-cert, and check the certificate's names and dates."

// failed takes the error of a handshake.
func (w *tlsWatch) failed(addr string, err error) {
	alert, _ := errors.AsType[*net.OpError](err)
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	switch text := err.Error(); { // package tls has no values for these errors
	case errors.Is(err, accept.ErrLeftHandshake):
		w.refuse(addr, hangsUp())
	case accept.HungUp(err): // such as a TCP health check, which may come from the caller's address
	case alert != nil && alert.Op == "remote error", strings.HasSuffix(text, "bad record MAC"): // OpenSSL does not encrypt its alert
		w.refuse(addr, misfit{"it rejects this node's TLS certificate", trustCure})
	case unverified, strings.HasSuffix(text, "didn't provide a certificate"):
		w.refuse(addr, misfit{"it has no valid TLS client certificate", "Give the caller a current certificate from a CA in --tls-ca."})
	case !errors.As(err, new(tls.RecordHeaderError)): // began has judged input that is not TLS
		w.probed(addr)
	}
}

// hangsUp is how nginx and Node.js reject a certificate: they give no reason.
func hangsUp() misfit {
	return misfit{"it hangs up when it has seen this node's TLS certificate, so it probably rejects that", trustCure}
}

// firstRead takes the result of the first read after a handshake. A health check over TLS sends the same bytes as an
// nginx that rejects the certificate, but nginx comes again for each request.
func (w *tlsWatch) firstRead(addr string, n int, err error) {
	if n > 0 {
		w.trusted(addr)
	} else if accept.HungUp(err) {
		this := &unusedConn{hostOf(addr), w.node.now()}
		if last := w.lastUnused.Swap(this); last != nil && last.host == this.host && this.at-last.at < int64(quickRepeat) {
			w.refuse(addr, hangsUp())
		}
	}
}

// trusted takes a connection's first request over TLS. So that host hangs up for another reason, as when visitors leave.
func (w *tlsWatch) trusted(addr string) { w.node.refusals.Forget(w.caller(addr, hangsUp())) }

// watchedConn is a connection below any TLS, which shows its first input to a tlsWatch.
type watchedConn struct {
	*server.Guest

	watch *tlsWatch
	begun atomic.Bool
}

// Read implements net.Conn.
func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Guest.Read(b)
	if n > 0 && !c.begun.Load() {
		c.begun.Store(true)
		c.watch.began(c.RemoteAddr().String(), b[:n])
	}
	return n, err
}
