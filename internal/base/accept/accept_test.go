package accept

import (
	"net"
	"testing"
)

func TestHost(t *testing.T) {
	for addr, want := range map[string]string{
		"10.0.0.1:80":               "10.0.0.1",
		"[::ffff:10.0.0.1]:80":      "10.0.0.1",
		"[2001:db8:1:2:3:4:5:6]:80": "2001:db8:1:2::/64",
		"[fe80::1%eth0]:80":         "fe80::/64",
		"pipe":                      "pipe",
	} {
		if got := Host(&net.UnixAddr{Name: addr}); got != want { // a UnixAddr can hold any text
			t.Errorf("%s: got %s, want %s", addr, got, want)
		}
	}
}
