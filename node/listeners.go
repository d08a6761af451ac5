package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"

	"github.com/rlserver/rlserver/resp/server"
)

// clientListeners holds the listeners for Redis clients.
type clientListeners struct {
	plain, tls net.Listener // nil if the address is not set
}

// openListeners listens on --addr and --tls-addr. The caller must close the result,
// even after an error.
func (n *Node) openListeners(ctx context.Context) (c clientListeners, err error) {
	if c.plain, err = n.listen(ctx, "addr", n.cfg.Addr); err != nil {
		return c, err
	}
	if c.tls, err = n.listen(ctx, "tls-addr", n.cfg.TLSAddr); err != nil {
		return c, err
	}
	if c.tls != nil {
		c.tls = tls.NewListener(c.tls, n.cfg.ServerTLS())
	}
	return c, nil
}

// listen opens a TCP listener on addr, or returns nil if addr is empty. flag is the name of the
// command-line flag to mention in an error.
func (n *Node) listen(ctx context.Context, flag, addr string) (net.Listener, error) {
	if addr == "" {
		return nil, nil
	}
	listener, err := n.opts.Platform.Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s (--%s): %w", addr, flag, err)
	}
	return listener, nil
}

func (c clientListeners) all() (listeners []net.Listener) {
	for _, l := range []net.Listener{c.plain, c.tls} {
		if l != nil {
			listeners = append(listeners, l)
		}
	}
	return listeners
}

// serve makes s accept clients on each listener in the background. For each listener that stops,
// ended receives the error.
func (c clientListeners) serve(s *server.Server, tasks *sync.WaitGroup, ended chan<- error) {
	for _, l := range c.all() {
		tasks.Go(func() { ended <- s.Serve(l) })
	}
}

func (c clientListeners) close() {
	for _, l := range c.all() {
		_ = l.Close() // the listener may be closed already
	}
}

func addrOf(l net.Listener) string {
	if l == nil {
		return ""
	}
	return l.Addr().String()
}
