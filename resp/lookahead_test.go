package resp_test

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/resp"
)

// maxWordsAhead mirrors the word count at which the session stops parsing ahead.
const maxWordsAhead = 256

// echo returns "ECHO word" encoded as a RESP array.
func echo(word string) string {
	return "*2\r\n$4\r\nECHO\r\n$" + strconv.Itoa(len(word)) + "\r\n" + word + "\r\n"
}

// Foresee receives the first arguments of pipelined commands. It does not see inline, incomplete or
// malformed commands.
func TestForesee(t *testing.T) {
	many := strings.Repeat(echo("a"), 64) + echo("b") + echo("c")
	long := strings.Repeat("x", 100)
	words := slices.Repeat([]string{"w"}, maxWordsAhead/3+1)
	for name, row := range map[string]struct {
		send string
		want []string
	}{
		"one":                     {echo("a"), nil},
		"two":                     {echo("a") + echo("b"), []string{"a,b"}},
		"many":                    {many, []string{strings.Repeat("a,", 63) + "a", "b,c"}},
		"after an inline command": {"ECHO a\r\n" + echo("b") + echo("c"), []string{"b,c"}},
		"up to an inline command": {echo("a") + echo("b") + "ECHO c\r\n" + echo("d"), []string{"a,b"}},
		"one word":                {echo("a") + command("PING") + echo("b"), []string{"a,b"}},
		"a long word":             {echo("a") + echo(long) + echo("b"), []string{"a," + long + ",b"}},
		"many words":              {echo("a") + strings.Repeat(command(words...), 3) + echo("b"), []string{"a,w,w,w"}},
		"incomplete last command": {echo("a") + echo("b") + "*2\r\n$4\r\nECHO\r\n$1\r\nc", []string{"a,b"}},
		"malformed last command":  {echo("a") + echo("b") + "*2\r\n$4\r\nECHO\r\n$x", []string{"a,b"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			c := newClient(t, &handler{foresee: func(words [][]byte) {
				got = append(got, string(bytes.Join(words, []byte(","))))
			}})
			c.send(strings.Repeat("PING\r\n", 2000)) // makes the input buffer large enough for one read
			c.send(row.send)
			if !slices.Equal(got, row.want) {
				t.Errorf("got %q, want %q", got, row.want)
			}
		})
	}
}

// Commands that were parsed ahead still run correctly after the input buffer is compacted.
func TestInputMoves(t *testing.T) {
	c := newClient(t, &handler{}, tightLimits)
	rest, want := "", ""
	for i := range 200 {
		word := strconv.Itoa(i)
		rest += echo(word)
		want += "$" + strconv.Itoa(len(word)) + "\r\n" + word + "\r\n"
	}
	got := ""
	for status := resp.StatusFlush; rest != "" || status == resp.StatusFlush; {
		n := copy(c.Buffer(), rest)
		c.Received(n)
		rest = rest[n:]
		status = c.Process(1)
		got += string(c.Output())
		c.Sent(len(c.Output()))
	}
	if got != want {
		t.Errorf("reply %s, want %s", short(got), short(want))
	}
}
