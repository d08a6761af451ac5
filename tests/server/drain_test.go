package server_test

import (
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestDrain sends SIGTERM to the server while each client has up to 500 unanswered commands. Every
// request that the server decided before it exited must reach its client as a complete reply.
func TestDrain(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	s := harness.StartServer(t, ca.Files(t).Flags(false)...)
	const (
		each = 4   // clients per listener
		most = 500 // commands in flight per client
	)
	var replies atomic.Int64
	var clients sync.WaitGroup
	busy := make(chan struct{}, 2*each)
	for _, door := range []struct {
		addr   string
		secure *tls.Config
	}{{s.Addr, nil}, {s.TLSAddr, ca.ClientConfig()}} {
		for range each {
			c := harness.Dial(t, door.addr, door.secure)
			window, gone := make(chan struct{}, most), make(chan struct{})
			clients.Go(func() { // sends requests until the server closes the connection
				command := []byte(harness.Encode("RL.ALLOW k 1000000000 1h"))
				for {
					select {
					case <-gone:
						return
					case window <- struct{}{}:
					}
					if _, err := c.Write(command); err != nil {
						return
					}
				}
			})
			clients.Go(func() {
				defer close(gone)
				defer c.Close()
				for n := 0; ; n++ {
					reply, err := c.Reply()
					if err != nil {
						if !errors.Is(err, io.EOF) || reply != "" {
							t.Errorf("a reply is cut: %q, %v", reply, err)
						}
						return
					}
					if !strings.HasPrefix(reply, "[:1 ") {
						t.Errorf("got %s", reply)
					}
					replies.Add(1)
					<-window
					if n == 1000 {
						busy <- struct{}{}
					}
				}
			})
		}
	}
	for range cap(busy) {
		<-busy
	}
	s.Signal(t, syscall.SIGTERM)
	clients.Wait()
	stopped := s.ExpectLog(t, "stopped")
	if err := s.Wait(t); err != nil {
		t.Error(err)
	}
	if got, want := float64(replies.Load()), stopped["allowed"].(float64); got != want {
		t.Errorf("%.0f decisions were made, %.0f replies arrived", want, got)
	}
	if strings.Contains(s.Log.String(), "closed client connections that did not finish in time") {
		t.Errorf("clients were cut:\n%s", s.Log)
	}
}
