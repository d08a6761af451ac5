package commands

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rlserver/rlserver/ops/acl"
)

func TestPasswordUsers(t *testing.T) {
	for _, test := range []struct {
		name                string
		users               *acl.Users
		user, password      string
		ok, decides, admins bool
	}{
		{"open", acl.OpenUsers(ACLCommands()), "default", "whatever", true, true, true},
		{"right password", passwordUsers("pw", "root"), "default", "pw", true, true, false},
		{"wrong password", passwordUsers("pw", "root"), "default", "root", false, false, false},
		{"empty password", passwordUsers("pw", "root"), "default", "", false, false, false},
		{"admin", passwordUsers("pw", "root"), "admin", "root", true, true, true},
		{"admin with the application's password", passwordUsers("pw", "root"), "admin", "pw", false, false, false},
		{"admin where none is configured", passwordUsers("pw", ""), "admin", "", false, false, false},
		{"nobody", passwordUsers("pw", "root"), "nobody", "pw", false, false, false},
		{"default stays open beside an admin password", passwordUsers("", "root"), "default", "", true, true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			user, ok := test.users.Authenticate([]byte(test.user), []byte(test.password))
			if ok != test.ok {
				t.Fatalf("authenticated = %v", ok)
			}
			if !ok {
				return
			}
			if user.Runs(acl.CategoryDecide) != test.decides || user.Runs(acl.CategoryAdmin) != test.admins {
				t.Errorf("decides %v, admins %v", user.Runs(acl.CategoryDecide), user.Runs(acl.CategoryAdmin))
			}
		})
	}
}

func TestProtected(t *testing.T) {
	if acl.OpenUsers(ACLCommands()).Protected() || passwordUsers("", "root").Protected() {
		t.Error("protected without a password")
	}
	if !passwordUsers("pw", "").Protected() {
		t.Error("not protected by a password")
	}
}

const aclText = `
# gateways decide
user gateway on >secret >second ~user:* ~ip:* +@decide
user ops on #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b allkeys +@all -@decide
user gone off >secret ~* +@all
`

func TestParseACL(t *testing.T) {
	users, err := acl.Parse(ACLCommands(), strings.NewReader(aclText))
	if err != nil {
		t.Fatal(err)
	}
	gateway, ok := users.Authenticate([]byte("gateway"), []byte("second"))
	if !ok {
		t.Fatal("the gateway's second password does not work")
	}
	if !gateway.Reaches([]byte("user:1")) || !gateway.Reaches([]byte("ip:1")) || gateway.Reaches([]byte("other")) {
		t.Error("key patterns")
	}
	if !gateway.Runs(acl.CategoryDecide) || gateway.Runs(acl.CategoryRead) || gateway.Runs(acl.CategoryAdmin) || !gateway.Runs(acl.CategoryConnection) {
		t.Error("categories")
	}
	ops, ok := users.Authenticate([]byte("ops"), []byte("secret"))
	if !ok || ops.Runs(acl.CategoryDecide) || !ops.Runs(acl.CategoryAdmin) || !ops.Reaches([]byte("x")) {
		t.Error("ops", ok)
	}
	if _, ok := users.Authenticate([]byte("gone"), []byte("secret")); ok {
		t.Error("a disabled user was authenticated")
	}
	if !users.Protected() {
		t.Error("a file without a default user must require authentication")
	}
	want := []string{
		"user gateway on (password) ~user:* ~ip:* +@decide",
		"user gone off (password) ~* +@decide +@read +@admin",
		"user ops on (password) ~* +@read +@admin",
	}
	if diff := cmp.Diff(want, users.List()); diff != "" {
		t.Error(diff)
	}
}

func TestWhoManagesRecords(t *testing.T) {
	for _, test := range []struct {
		rules, listed string
		manages       bool
	}{
		{"+@decide +@read", " +@decide +@read", false},
		{"+@clients", " +@clients", true},
		{"+@admin", " +@admin", true},
		{"+@all", " +@decide +@read +@admin", true},
		{"+@all -@admin", " +@decide +@read", false},
		{"+@all -@admin +@clients", " +@decide +@read +@clients", true},
		{"+@all -@admin +@admin", " +@decide +@read +@admin", true},
		{"+@all -@clients -@admin", " +@decide +@read", false},
		{"+@clients -@admin", "", false},
		{"+@clients -@clients", "", false},
		{"+@clients -@all", "", false},
	} {
		users, err := acl.Parse(ACLCommands(), strings.NewReader("user default on nopass "+test.rules))
		if err != nil {
			t.Fatal(err)
		}
		user := users.Initial()
		if user.Runs(acl.CategoryClients) != test.manages || user.String() != "user default on nopass"+test.listed {
			t.Errorf("%s: manages records: %v, listed as %q", test.rules, user.Runs(acl.CategoryClients), user)
		}
	}
}

func TestParseACLErrors(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "names no user",
		"acl":                             "line 1: want `user NAME word ...`",
		"user":                            "line 1: want `user NAME word ...`",
		"user a on >x\nuser a on >y":      `line 2: user "a" is defined twice`,
		"user a on":                       "user a is on and has neither a password nor nopass",
		"user a on >x +@everything":       "user a: word 3: unknown category @everything; want @decide, @read, @clients, @admin or @all",
		"user a on >x +@all -@clients":    "user a: -@clients has no effect, because @admin includes it",
		"user a on hunter2":               "user a: word 2: want on, off, nopass, >password, #digest, ~pattern, allkeys, +@category, -@category, +command or -command",
		"user a on >x -rl.refnud":         `line 1: user a: word 3: unknown command "rl.refnud"`,
		"user a on >x +config|nothing":    `unknown command "config|nothing"`,
		"user a on >x +config|":           `unknown command "config|"`,
		"user a on >x -":                  `unknown command ""`,
		"user a on -rl.refund>hunter2":    `unknown command "rl.refund>..."`,
		"user a on >x -reset":             "-reset has no effect, because RESET needs no login",
		"user a on #1234":                 "user a: word 2: # must be followed by the SHA-256 of the password, 64 hex digits",
		"user a on nopass >" + " ~":       "user a: word 3: the password has no value",
		"\n\n# c\nuser a on >x\nuser b x": "line 5: user b: word 1:",
	} {
		_, err := acl.Parse(ACLCommands(), strings.NewReader(text))
		if !errors.Is(err, acl.ErrACL) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: the error repeats what may be a secret: %v", text, err)
		}
	}
}

func passwordUsers(password, adminPassword string) *acl.Users {
	return acl.PasswordUsers(ACLCommands(), []string{password}, []string{adminPassword})
}
