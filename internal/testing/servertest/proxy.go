package servertest

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
)

// Fault is the network failure that a Proxy simulates: a delayed or a lost reply.
type Fault string

// The faults that a Proxy can simulate. Both affect only the reply, so the server still executes the
// command.
const (
	Delay Fault = "delay" // hold the reply back until the test calls Proxy.Heal
	Drop  Fault = "drop"  // close the connection instead of sending the reply
)

// Proxy relays Redis protocol (RESP) connections to servers, to test how clients handle network
// failures. Once a connection has sent a chosen trigger word, the proxy delays or drops its replies.
type Proxy struct {
	Addrs []string      // addresses on which the proxy listens, one for each server
	Hit   chan struct{} // closed when a client first sends the trigger word

	fault    Fault
	word     []byte
	sent     atomic.Int64
	healed   chan struct{}
	topology *strings.Replacer // rewrites server ports in replies, so cluster clients use the proxy
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// NewProxy starts a proxy for servers on 127.0.0.1. It applies fault to the replies of a connection
// once that connection has sent word as a whole command name or argument, in upper or lower case.
func NewProxy(fault Fault, word string, servers ...string) (*Proxy, error) {
	ctx, cancel := context.WithCancel(context.Background())
	p := &Proxy{
		Hit: make(chan struct{}), healed: make(chan struct{}), cancel: cancel,
		fault: fault, word: []byte("\r\n" + strings.ToLower(word) + "\r\n"),
	}
	var listeners []net.Listener
	var replacements []string
	for _, server := range servers {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			cancel()
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = listener.Close() })
		listeners = append(listeners, listener)
		p.Addrs = append(p.Addrs, listener.Addr().String())
		_, from, _ := strings.Cut(server, ":")
		_, to, _ := strings.Cut(listener.Addr().String(), ":")
		// Replace the server's port with the proxy's in the replies MOVED, CLUSTER SLOTS, CLUSTER
		// SHARDS and SENTINEL. Each prefix is the text before the port in one of these replies.
		for _, prefix := range []string{" 127.0.0.1:", "127.0.0.1\r\n:", "port\r\n:", "$5\r\n"} {
			replacements = append(replacements, prefix+from+"\r\n", prefix+to+"\r\n")
		}
		replacements = append(replacements, ":"+from+"@", ":"+to+"@") // CLUSTER NODES; both ports have five digits
	}
	p.topology = strings.NewReplacer(replacements...)
	for i, listener := range listeners {
		p.running.Go(func() {
			for {
				client, err := listener.Accept()
				if err != nil {
					return
				}
				p.running.Go(func() { p.serve(ctx, client, servers[i]) })
			}
		})
	}
	return p, nil
}

// Sent returns how often clients have sent the trigger word that was passed to NewProxy.
func (p *Proxy) Sent() int { return int(p.sent.Load()) }

// Heal sends the delayed replies, and delays no further ones. Call it at most once.
func (p *Proxy) Heal() { close(p.healed) }

// Close closes all listeners and connections.
func (p *Proxy) Close() {
	p.cancel()
	p.running.Wait()
}

func (p *Proxy) serve(ctx context.Context, client net.Conn, addr string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = client.Close() })
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })

	commands := &wordCounter{proxy: p}
	p.running.Go(func() {
		defer cancel()
		_, _ = io.Copy(server, io.TeeReader(client, commands))
	})
	buffer := make([]byte, 64<<10)
	for {
		n, err := server.Read(buffer)
		if err != nil || commands.found.Load() && !p.disturb(ctx) {
			return
		}
		if _, err := io.WriteString(client, p.topology.Replace(string(buffer[:n]))); err != nil {
			return
		}
	}
}

// disturb reports whether a reply that the proxy's fault affects should still be sent. For Drop, it
// returns false. For Delay, it blocks until Heal is called (true) or ctx ends (false).
func (p *Proxy) disturb(ctx context.Context) bool {
	if p.fault == Drop {
		return false
	}
	select {
	case <-p.healed:
		return true
	case <-ctx.Done():
		return false
	}
}

// wordCounter is a writer that gets a copy of one connection's commands, and counts the word that
// triggers the proxy's fault.
type wordCounter struct {
	proxy *Proxy
	rest  []byte // the text after the last match, because a read may split the word
	found atomic.Bool
}

func (c *wordCounter) Write(text []byte) (int, error) {
	c.rest = append(c.rest, bytes.ToLower(text)...)
	for {
		_, after, found := bytes.Cut(c.rest, c.proxy.word)
		if !found {
			return len(text), nil
		}
		c.rest = after
		c.found.Store(true)
		if c.proxy.sent.Add(1) == 1 {
			close(c.proxy.Hit)
		}
	}
}
