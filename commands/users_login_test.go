package commands

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/resp"
)

func TestTakeOver(t *testing.T) {
	const start = "a on >p ~user:1* ~ip +@decide"
	// Each case lists the lines of the user a, one after the other. The client logs in with p.
	for lines, stays := range map[string]bool{
		start + "|" + start + " >q":                            true,
		start + "|" + start + " +@read ~more":                  true,
		start + "|a on >p ~* +@all":                            true,
		start + "|a on >p ~user:* ~i? +@decide":                true,
		start + "|" + start + " nopass|" + start:               true,
		start + " ~[ab]?|" + start + " >q ~[ab]?":              true,
		start + "|" + start + " off":                           false,
		start + "|" + start + " off|" + start:                  false,
		start + "|" + start + " -@decide":                      false,
		start + "|" + start + " +@read|" + start:               false,
		start + "|" + start + " -rl.refund":                    false,
		start + " -rl.refund|" + start:                         true,
		start + " +rl.top|" + start:                            false,
		start + "|b on >p ~* +@all":                            false,
		start + "|a on >q ~* +@all":                            false,
		start + "|a on >p ~user:1* +@decide":                   false,
		start + "|a on >p ~user:12* ~ip +@decide":              false,
		start + "|a on >p ~user:1? ~ip +@decide":               false,
		start + " ~*|" + start:                                 false,
		start + " nopass|" + start:                             false,
		start + " nopass|" + start + " nopass +@read":          true,
		start + "|" + start + " nopass|a on >q ~* +@all +@all": false,
	} {
		var users *acl.Users
		var client resp.ClientInfo
		for line := range strings.SplitSeq(lines, "|") {
			next, err := acl.Parse(ACLCommands(), strings.NewReader("user "+line))
			if err != nil {
				t.Fatal(err)
			}
			if users == nil {
				client.Login, _ = next.Authenticate([]byte("a"), []byte("p"))
			} else {
				next.TakeOver(users)
			}
			users = next
		}
		if LoggedOut(client) == stays {
			t.Errorf("%s: the client stays: %v, want %v", lines, !stays, stays)
		}
	}
}
