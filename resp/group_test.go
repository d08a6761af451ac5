package resp_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/resp"
)

// A group preloads only for single, complete commands, and changes no reply.
func TestGroup(t *testing.T) {
	for input, want := range map[string]string{
		echo("b"):                    "a,b",
		echo("b") + echo("c"):        "",
		echo("b")[:10]:               "",
		command("PING"):              "",
		"ECHO b\r\n":                 "",
		"*2\r\n$4\r\nECHO\r\n$x\r\n": "",
		"":                           "",
	} {
		got := ""
		h := &handler{foresee: func(words [][]byte) { got = string(bytes.Join(words, []byte(","))) }}
		c := inGroup(t, h, input)
		if got != want {
			t.Errorf("%q: preloaded %q, want %q", input, got, want)
		}
		var reply strings.Builder
		c.process(&reply)
		if alone, _ := newClient(t, h).send(input); reply.String() != alone {
			t.Errorf("%q: reply %q, want %q", input, reply.String(), alone)
		}
	}
}

func TestPanicInGroupEndsOneSession(t *testing.T) {
	c := inGroup(t, &handler{foresee: func([][]byte) { panic("secret") }}, echo("b"))
	var reply strings.Builder
	if status := c.process(&reply); status != resp.StatusClose || !strings.HasPrefix(reply.String(), "-ERR") {
		t.Errorf("status %d, reply %q", status, reply.String())
	}
}

// inGroup returns a client that has received input in a group with another, whose reply it checks.
func inGroup(t *testing.T, h *handler, input string) *client {
	t.Helper()
	var g resp.Group
	add := func(input string) *client {
		c := newClient(t, h)
		c.send("PING\r\nPING\r\n")
		c.Received(copy(c.Buffer(), input))
		g.Add(c.Session)
		return c
	}
	other, c := add(echo("a")), add(input)
	g.Foresee()
	var reply strings.Builder
	if other.process(&reply); reply.String() != "$1\r\na\r\n" {
		t.Errorf("the other client got %q", reply.String())
	}
	return c
}
