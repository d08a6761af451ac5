package commands

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/ops/acl"
)

func usersWith(t *testing.T, rules string) *acl.Users {
	t.Helper()
	users, err := acl.Parse(ACLCommands(), strings.NewReader("user default on nopass "+rules))
	if err != nil {
		t.Fatal(err)
	}
	return users
}

// keepsRights reports whether a client stays logged in when its user's rules change.
func keepsRights(t *testing.T, before, after string) bool {
	t.Helper()
	old := usersWith(t, before)
	usersWith(t, after).TakeOver(old)
	return old.Initial().Current() != nil
}

func TestCommandRules(t *testing.T) {
	all := ACLCommands()
	for _, test := range []struct{ rules, listed, runs, lacks string }{
		{"+@decide", "+@decide", "rl.refund", "rl.reset"},
		{"+@decide -rl.refund", "+@decide -rl.refund", "rl.check rl.allow", "rl.refund"},
		{"+@DECIDE -RL.Refund", "+@decide -rl.refund", "rl.check", "rl.refund"},
		{"-rl.refund +@decide", "+@decide", "rl.refund", ""},
		{"+@decide -rl.refund +@read", "+@decide +@read -rl.refund", "", "rl.refund"},
		{"+@decide -rl.refund +rl.refund", "+@decide +rl.refund", "rl.refund", ""},
		{"-@all +rl.check", "+rl.check", "rl.check ping", "rl.allow"},
		{"+rl.check +rl.top -@decide", "+rl.top", "rl.top", "rl.check"},
		{"+rl.check nocommands +rl.top", "+rl.top", "rl.top", "rl.check"},
		{"-ping -rl.reset allcommands", "+@decide +@read +@admin", "ping rl.reset", ""},
		{"+@admin -rl.policydel -unlink", "+@admin -del -rl.policy.del", "rl.policy.set", "rl.policy.del del"},
		{"-rl.grant +@admin", "+@admin", "rl.grant", ""},
		{"+@clients -rl.client.get -@read", "+@clients -rl.client.get", "rl.client.list", "rl.client.get"},
		{"+config|GET", "+config|get", "config|get", "config|set"},
		{"+@admin -config", "+@admin -config", "slowlog|get", "config|set config|help"},
		{"+slowlog -slowlog|reset", "+slowlog|get +slowlog|help +slowlog|len -slowlog|reset", "slowlog|get", "slowlog|reset"},
		{"-command -multi", "-command -multi", "ping", "command command|docs multi"},
	} {
		user := usersWith(t, test.rules).Initial()
		if got := strings.TrimPrefix(user.String(), "user default on nopass "); got != test.listed {
			t.Errorf("%s is listed as %s, want %s", test.rules, got, test.listed)
		}
		for want, names := range map[bool]string{true: test.runs, false: test.lacks} {
			for name := range strings.FieldsSeq(names) {
				if user.MayRun(name, all[name].Categories) != want {
					t.Errorf("%s: runs %s: %v", test.rules, name, !want)
				}
			}
		}
		if !keepsRights(t, test.rules, test.listed) || !keepsRights(t, test.listed, test.rules) {
			t.Errorf("%s means something else than %s", test.listed, test.rules)
		}
	}
}
