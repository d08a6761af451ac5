package cli

import (
	"encoding/json"
	"testing"

	"github.com/rlserver/rlserver/internal/testing/servertest"
	"github.com/rlserver/rlserver/ops/adminapi"
)

func TestBlockLosesNothingSilently(t *testing.T) {
	o := newOperator(t)
	file := func(name, text string) string { return servertest.WriteFile(t, name, text) }

	t.Run("a longer block", func(t *testing.T) {
		o.run("block", "192.0.2.7").has(t, 0, "It lasts until")
		o.run("block", "192.0.2.7", "--for", "1h").has(t, 0, "A longer block stays", "--shorten")
		o.run("explain", "192.0.2.7").has(t, 0, "Blocked until the block is removed")
		o.run("block", "192.0.2.7", "--shorten").has(t, 1, "--shorten needs --for")
		o.run("block", "192.0.2.7", "--for", "1h", "--shorten").has(t, 0, "It ends at")
		o.run("explain", "192.0.2.7").has(t, 0, "Blocked. Passes again in")
	})
	t.Run("an address as it was copied", func(t *testing.T) {
		for typed, visitor := range map[string]string{
			"192.0.2.8 ": "192.0.2.8", "192.0.2.8:51234": "192.0.2.8", "[2001:db8::1]": "2001:db8::1",
			" 192.0.2.8/30": "192.0.2.9",
		} {
			o.run("block", typed).has(t, 0, "stored")
			o.expectDecision(false, "RL.CHECK", "eve", "ADDRESS", visitor)
			o.run("explain", typed).has(t, 0, "Blocked")
			o.run("unblock", typed).has(t, 0, "removed: 2")
		}
		o.run("block", "192.0.2.300 ").has(t, 1, "must be an IP address")
		for _, name := range []string{"192.0.2.8 ", "192.0.2.8:51234"} {
			o.run("block", "--client", name).has(t, 0, "stored")
			o.expectDecision(false, "RL.CHECK", name)
			o.expectDecision(true, "RL.CHECK", "192.0.2.8")
		}
	})
	t.Run("a list of the same name", func(t *testing.T) {
		o.run("block", "--from", file("part.aa", "198.51.100.1\n198.51.100.2\n")).has(t, 0, "The list part is new")
		o.run("block", "--from", file("part.ab", "198.51.100.3\n")).has(t, 0, "1 added, 2 removed, 0 unchanged")
		var result adminapi.ActionResult
		text := o.run("block", "--from", file("part.ac", "198.51.100.3\n198.51.100.4\n"), "--json").stdout
		want := adminapi.ListChange{Replaced: true, Entries: 2, Added: 1}
		if err := json.Unmarshal([]byte(text), &result); err != nil || result.List == nil || *result.List != want {
			t.Errorf("got %s, %v", text, err)
		}
	})
	t.Run("a download that is cut off", func(t *testing.T) {
		o.run("block", "--from", file("drop", "203.0.113.0/24\n224.0.0.0/3")).has(t, 0, "stored")
		cut := file("drop", "198.18.0.0/15\n203.0.113.0/2")
		o.run("block", "--from", cut).has(t, 1, "line 2: 203.0.113.0/2 looks cut off", "--allow-wide", "Nothing was changed")
		o.run("block", "2001:db8::1/12").has(t, 1, "--allow-wide")
		o.run("block", "--range", "203.0.113.0/2").has(t, 1, "looks cut off", "--allow-wide")
		o.run("block", "203.0.113.0/2", "--allow-wide").has(t, 0, "stored")
		o.run("unblock", "203.0.113.0/2").has(t, 0, "removed: 2")
		o.expectDecision(true, "RL.CHECK", "198.18.0.1")
		o.expectDecision(false, "RL.CHECK", "240.0.0.1")
		o.run("block", "--from", file("other", "128.0.0.0/1")).has(t, 0, "warning: ", "128.0.0.0/1\n")
		o.run("unblock", "--list", "other").has(t, 0, "removed")
		o.run("block", "--from", cut, "--allow-wide").has(t, 0, "replaced")
		o.expectDecision(false, "RL.CHECK", "200.0.0.1")
	})
}
