package node

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/commands"
)

func TestHTTPAccess(t *testing.T) {
	acl, err := commands.ParseACL(strings.NewReader(
		"user default off\nuser some on >pw ~mine:* +@read\nuser app on >pw ~* +@decide\nuser ops on >pw ~* +@all\n" +
			"user billing on >pw ~* +@clients\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name           string
		users          *commands.Users
		user, password string
		role           admin.Role
		sees           bool // whether the user may see a key that does not match mine:*
	}{
		{"open", commands.OpenUsers(), "", "", admin.RoleAdmin, true},
		{"open, any name", commands.OpenUsers(), "x", "y", admin.RoleNobody, false},
		{"passwords, nobody", commands.PasswordUsers("a", "b"), "", "", admin.RoleNobody, false},
		{"passwords, application", commands.PasswordUsers("a", "b"), "default", "a", admin.RoleReader, true},
		{"passwords, wrong", commands.PasswordUsers("a", "b"), "default", "b", admin.RoleNobody, false},
		{"passwords, admin", commands.PasswordUsers("a", "b"), "admin", "b", admin.RoleAdmin, true},
		{"password of admin alone", commands.PasswordUsers("", "b"), "", "", admin.RoleReader, true},
		{"no password of admin", commands.PasswordUsers("a", ""), "admin", "", admin.RoleNobody, false},
		{"ACL, nobody", acl, "", "", admin.RoleNobody, false},
		{"ACL, decides only", acl, "app", "pw", admin.RoleUser, true},
		{"ACL, some keys", acl, "some", "pw", admin.RoleReader, false},
		{"ACL, clients only", acl, "billing", "pw", admin.RoleUser, true},
		{"ACL, all", acl, "ops", "pw", admin.RoleAdmin, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := httpAccess(func() *commands.Users { return test.users }, nil)(test.user, test.password)
			if v.Role != test.role {
				t.Errorf("role %d, want %d", v.Role, test.role)
			}
			if want := test.role == admin.RoleAdmin || test.user == "billing"; v.ManagesRecords != want {
				t.Errorf("manages records: %v", v.ManagesRecords)
			}
			if sees := v.Sees != nil && v.Sees("other"); sees != test.sees {
				t.Errorf("sees a key: %v", sees)
			}
			if test.name == "ACL, some keys" && !v.Sees("mine:1") {
				t.Error("does not see its own key")
			}
		})
	}
}
