package server_test

import (
	"net"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/tests/harness"
)

// TestAddressInUse checks that the server exits if the address of any listener is in use, even if it
// has already opened other listeners. The error must name the address and its flag.
func TestAddressInUse(t *testing.T) {
	files := servertest.NewAuthority(t, "CA").Files(t)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, flag := range []string{"addr", "tls-addr", "admin-addr"} {
		args := append(files.Flags(false), "--addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0", "--"+flag, taken.Addr().String())
		got := servertest.Run(t, harness.ServerCommand(t, args...))
		if got.Exit != 1 || !strings.Contains(got.Stderr, "cannot listen on "+taken.Addr().String()+" (--"+flag+")") {
			t.Errorf("%s: %+v", flag, got)
		}
	}
}

// TestOnlyTLS checks that a server with only a TLS listener reports that listener's address in the
// server log, INFO and CONFIG GET.
func TestOnlyTLS(t *testing.T) {
	ca := servertest.NewAuthority(t, "CA")
	s := harness.StartServer(t, append(ca.Files(t).Flags(false), "--addr", "")...)
	if s.Addr != "off" {
		t.Errorf("it listens on %s", s.Addr)
	}
	c := harness.Dial(t, s.TLSAddr, ca.ClientConfig())
	_, port, _ := net.SplitHostPort(s.TLSAddr)
	if info := c.Do(t, "INFO server"); !strings.Contains(info, "tcp_port:"+port+"\r\n") {
		t.Error(info)
	}
	c.Expect(t, "CONFIG GET port", "[port "+port+"]")
	c.Expect(t, "CONFIG GET bind", "[bind 127.0.0.1]")
}
