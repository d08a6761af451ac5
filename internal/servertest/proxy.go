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

// Fault is what a Proxy does to a reply.
type Fault string

// The faults. In both, the server executes the command.
const (
	Delay Fault = "delay" // hold the reply back until Heal
	Drop  Fault = "drop"  // close the connection instead of sending the reply
)

// Proxy passes RESP connections on to servers, and disturbs the reply to every
// command that contains a certain word.
type Proxy struct {
	Addrs []string      // one for each server
	Hit   chan struct{} // closed when the word is first sent

	fault    Fault
	word     []byte
	sent     atomic.Int64
	healed   chan struct{}
	topology *strings.Replacer // makes cluster clients connect to the proxy
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// NewProxy starts a proxy for servers on 127.0.0.1. The word is a whole command
// name or argument, in any case.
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
		// These precede a port in MOVED, CLUSTER SLOTS and CLUSTER SHARDS.
		for _, prefix := range []string{" 127.0.0.1:", "127.0.0.1\r\n:", "port\r\n:"} {
			replacements = append(replacements, prefix+from+"\r\n", prefix+to+"\r\n")
		}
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

// Sent returns how often clients have sent the word.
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

// disturb applies the fault, and reports whether the reply should still be sent.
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

// wordCounter counts the proxy's word in the commands of one connection.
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
