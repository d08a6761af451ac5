package node

import (
	"strings"
	"testing"

	"github.com/rlserver/rlserver/admin"
	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/ops/acl"
)

func TestHTTPAccess(t *testing.T) {
	file, err := acl.Parse(commands.ACLCommands(), strings.NewReader(
		"user default off\nuser some on >pw ~mine:* +@read\nuser app on >pw ~* +@decide\nuser ops on >pw ~* +@all\n"+
			"user billing on >pw ~* +@clients\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		name           string
		users          *acl.Users
		user, password string
		role           admin.Role
		sees           bool // whether the user may see a key that does not match mine:*
	}{
		{"open", acl.OpenUsers(commands.ACLCommands()), "", "", admin.RoleAdmin, true},
		{"open, any name", acl.OpenUsers(commands.ACLCommands()), "x", "y", admin.RoleNobody, false},
		{"passwords, nobody", passwordUsers("a", "b"), "", "", admin.RoleNobody, false},
		{"passwords, application", passwordUsers("a", "b"), "default", "a", admin.RoleReader, true},
		{"passwords, wrong", passwordUsers("a", "b"), "default", "b", admin.RoleNobody, false},
		{"passwords, admin", passwordUsers("a", "b"), "admin", "b", admin.RoleAdmin, true},
		{"password of admin alone", passwordUsers("", "b"), "", "", admin.RoleReader, true},
		{"no password of admin", passwordUsers("a", ""), "admin", "", admin.RoleNobody, false},
		{"ACL, nobody", file, "", "", admin.RoleNobody, false},
		{"ACL, decides only", file, "app", "pw", admin.RoleUser, true},
		{"ACL, some keys", file, "some", "pw", admin.RoleReader, false},
		{"ACL, clients only", file, "billing", "pw", admin.RoleUser, true},
		{"ACL, all", file, "ops", "pw", admin.RoleAdmin, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := httpAccess(func() *acl.Users { return test.users }, nil)(test.user, test.password)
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

func passwordUsers(password, adminPassword string) *acl.Users {
	return acl.PasswordUsers(commands.ACLCommands(), []string{password}, []string{adminPassword})
}
