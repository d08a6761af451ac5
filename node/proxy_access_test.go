package node

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/ops/acl"
	"github.com/rlserver/rlserver/proxy/access"
)

func TestBasicAuth(t *testing.T) {
	parse := func(text string) *acl.Users {
		users, err := acl.Parse(commands.ACLCommands(), strings.NewReader(text+"user app on >pass:word ~mine:* +@decide\nuser viewer on >pass:word ~* +@read\n"))
		if err != nil {
			t.Fatal(err)
		}
		return users
	}
	basic := func(pair string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(pair)) }
	closed, readable, password := parse(""), parse("user default on nopass ~* +@read\n"), passwordUsers("pass:word", "")
	ruled := parse("user default on nopass ~* +@decide -rl.refund\n")
	for _, test := range []struct {
		name, header string
		users        *acl.Users
		want         error
		anyKey       bool
		logged       string // the user of the failed login
	}{
		{name: "open", users: acl.OpenUsers(commands.ACLCommands()), anyKey: true},
		{name: "open ignores the header", header: basic("x:y"), users: acl.OpenUsers(commands.ACLCommands()), anyKey: true},
		{name: "password", header: basic("default:pass:word"), users: password, anyKey: true},
		{name: "no name", header: basic(":pass:word"), users: password, anyKey: true},
		{name: "scheme in any case", header: "bASIC" + basic("app:pass:word")[5:], users: closed},
		{name: "no header", users: password, want: access.ErrUnauthenticated},
		{name: "another scheme", header: "Bearer pass:word", users: password, want: access.ErrUnauthenticated},
		{name: "no base64", header: "Basic pass:word", users: password, want: access.ErrUnauthenticated},
		{name: "no colon", header: basic("word"), users: password, want: access.ErrUnauthenticated},
		{name: "wrong password", header: basic("app:pass:words"), users: closed, want: access.ErrUnauthenticated, logged: "app"},
		{name: "long name", header: basic(strings.Repeat("x", 999) + ":"), users: closed, want: access.ErrUnauthenticated, logged: strings.Repeat("x", 64)},
		{name: "no @decide", header: basic("viewer:pass:word"), users: closed, want: access.ErrForbidden},
		{name: "default only reads", users: readable, want: access.ErrForbidden},
		{name: "another command", header: basic("app:pass:word"), users: ruled},
		{name: "a visitor's header", header: basic("x:y"), users: ruled, anyKey: true},
		{name: "default only reads, app decides", header: basic("app:pass:word"), users: readable},
	} {
		t.Run(test.name, func(t *testing.T) {
			logged, succeeded := "", false
			user, err := basicAuth{
				users:     func() *acl.Users { return test.users },
				succeeded: func(func() string) { succeeded = true },
				failed:    func(user, _ string) { logged = user },
			}.check(test.header, func() string { return "127.0.0.1:1" })
			if !errors.Is(err, test.want) || logged != test.logged || succeeded == errors.Is(err, access.ErrUnauthenticated) {
				t.Fatalf("got %v, logged %q, succeeded %v", err, logged, succeeded)
			}
			if err != nil && strings.Contains(err.Error(), "pass:word") {
				t.Errorf("the error has the password: %v", err)
			}
			if err == nil && (!user.Reaches([]byte("mine:1")) || user.Reaches([]byte("other")) != test.anyKey) {
				t.Errorf("got the user %v", user)
			}
		})
	}
}
