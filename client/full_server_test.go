package client_test

import (
	"io"
	"net"
	"sync"
	"testing"

	"github.com/rlserver/rlserver/client"
	"github.com/rlserver/rlserver/internal/testing/servertest"
)

// A full server sends its error at once, and may be faster than the client's first command.
func TestRefusalBeforeTheFirstCommand(t *testing.T) {
	t.Parallel()
	ln := servertest.Listen(t)
	var server sync.WaitGroup
	defer server.Wait()
	defer ln.Close()
	server.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, "-ERR max number of clients reached\r\n")
			_ = conn.(*net.TCPConn).CloseWrite()
			_, _ = io.Copy(io.Discard, conn)
			conn.Close()
		}
	})
	for range 300 {
		c, err := client.New(client.Options{Addrs: []string{ln.Addr().String()}})
		if err != nil {
			t.Fatal(err)
		}
		if d := timedAllow(t, c); d.Source != client.FellBack {
			t.Errorf("got %+v", d)
		}
		c.Close()
	}
}
