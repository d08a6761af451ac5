package commands

import (
	"io"

	"github.com/rlserver/rlserver/internal/entrance/acl"
	"github.com/rlserver/rlserver/resp"
)

// This file has the released names for what package acl implements.

type (
	// User is an account and its permissions. It is immutable, except that it can be revoked.
	User acl.User
	// Users is the set of users. It does not change; a new set replaces it.
	Users acl.Users
	// Category is the ACL category that a user needs to run a command.
	Category acl.Category
)

// The ACL categories. Every authenticated user may run connection commands, and CategoryAdmin includes
// CategoryClients.
const (
	CategoryDecide     = Category(acl.CategoryDecide)
	CategoryRead       = Category(acl.CategoryRead)
	CategoryAdmin      = Category(acl.CategoryAdmin)
	CategoryConnection = Category(acl.CategoryConnection)
	CategoryClients    = Category(acl.CategoryClients)
)

// The users that exist without an ACL file.
const (
	UserDefault = acl.UserDefault
	UserAdmin   = acl.UserAdmin
)

// ErrACL marks an invalid ACL file. The error that wraps it gives the position of the mistake.
var ErrACL = acl.ErrACL

// OpenUsers returns a single default user with all permissions and no password.
func OpenUsers() *Users { return (*Users)(acl.OpenUsers(aclCommands())) }

// PasswordUsers returns two users: `default` may decide and read, and `admin` may do everything. If
// password is empty, default needs none. If adminPassword is empty, admin is disabled.
func PasswordUsers(password, adminPassword string) *Users {
	return PasswordListUsers([]string{password}, []string{adminPassword})
}

// PasswordListUsers is PasswordUsers with several passwords for each user. It ignores empty passwords.
func PasswordListUsers(passwords, adminPasswords []string) *Users {
	return (*Users)(acl.PasswordUsers(aclCommands(), passwords, adminPasswords))
}

// ParseACL reads an ACL file in the format of Redis, with one user per line:
//
//	user gateway on >secret ~user:* ~ip:* +@decide -rl.refund
//	user ops on #<SHA-256 of the password in hex> ~* +@all
//
// The rules are on, off, nopass, >password, #digest, ~pattern, allkeys, +@category, -@category,
// allcommands, nocommands, +command and -command. They apply from left to right.
// The categories are decide, read, clients, admin and all; admin includes clients. A user starts
// disabled, without passwords, keys and categories. Without a line for `default`, every client must
// authenticate. The error lists every invalid line.
func ParseACL(r io.Reader) (*Users, error) {
	users, err := acl.Parse(aclCommands(), r)
	return (*Users)(users), err
}

func (u *Users) set() *acl.Users  { return (*acl.Users)(u) }
func (u *User) rights() *acl.User { return (*acl.User)(u) }
func (u *User) current() *User    { return (*User)(u.rights().Current()) }

// Authenticate returns the named user if the password is correct. Its timing does not reveal user names.
func (u *Users) Authenticate(name, password []byte) (*User, bool) {
	user, ok := u.set().Authenticate(name, password)
	return (*User)(user), ok
}

// TakeOver moves the clients of old to u, which must not be in use yet. A client stays logged in,
// with its new rights, unless u refuses its password or lacks one of its rights.
func (u *Users) TakeOver(old *Users) { u.set().TakeOver(old.set()) }

// Revoke removes all permissions from the users that match.
//
// Deprecated: Use [Users.TakeOver], which ends only the logins that the new users refuse.
func (u *Users) Revoke(match func(name string) bool) { u.set().Revoke(match) }

// Initial returns the user of a new connection, or nil if the client must authenticate first.
func (u *Users) Initial() *User { return (*User)(u.set().Initial()) }

// Named returns the user with that name, or nil. It checks no password, and the user may be disabled.
func (u *Users) Named(name string) *User { return (*User)(u.set().Named(name)) }

// Protected reports whether every client must authenticate.
func (u *Users) Protected() bool { return u.Initial() == nil }

// List returns one sorted line per user in ACL file syntax, without password digests.
func (u *Users) List() (lines []string) {
	for _, name := range u.Names() {
		lines = append(lines, u.Named(name).String())
	}
	return lines
}

// Names returns the sorted user names.
func (u *Users) Names() []string { return u.set().Names() }

// HasCommandRules reports whether a rule +command or -command applies to any user.
func (u *Users) HasCommandRules() bool { return u.set().HasCommandRules() }

// Runs reports whether the user has the category c. [User.CommandRule] overrides it for single commands.
func (u *User) Runs(c Category) bool { return u.rights().Runs(acl.Category(c)) }

// CommandRule reports whether a rule +command or -command applies to a command, and which. command is
// the name in [Table], or command|subcommand. Without such a rule, the command's category decides.
func (u *User) CommandRule(command string) (allowed, ok bool) { return u.rights().CommandRule(command) }

// Reaches reports whether the user's key patterns allow access to key.
func (u *User) Reaches(key []byte) bool { return u.rights().Reaches(key) }

// String formats the user in ACL file syntax, without secrets.
func (u *User) String() string { return u.rights().String() }

// LoggedOut reports whether Users.TakeOver or Users.Revoke has ended the login of a client.
func LoggedOut(client resp.ClientInfo) bool {
	user, ok := client.Login.(*User)
	return ok && user.current() == nil
}

func aclCommands() acl.Commands {
	all := acl.Commands{}
	add := func(name string, aliases []string, c *Command) {
		all[name] = acl.Command{
			Aliases: aliases, Categories: c.aclCategories(), NoLogin: c.Flags&FlagNoAuth != 0, HasKeys: c.namesBuckets(),
		}
	}
	for _, c := range Table() {
		if c.Run != nil {
			add(c.Name, c.Aliases, &c)
		}
		for _, sub := range c.Sub {
			add(c.Name+"|"+sub.Name, c.Aliases, &sub)
		}
	}
	return all
}
