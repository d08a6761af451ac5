// Package acl has the users, their passwords and their rights.
//
// A route of the admin server needs the commands that do the same work, as apiRoutes in package admin lists them.
// Some routes also need a category. A rule such as -rl.usage can then close the route, but +rl.usage cannot open it.
// The status page needs rl.cluster.status, and the command for what a view shows, such as rl.top. The history shows
// policies with rl.policy.list, records and grants with rl.client.list, resets with rl.usage, and domains with @read.
//
// A decision compares the key patterns with the client as the caller has sent it. A reset compares them with the
// bucket's client, and needs ~* for a bucket without one.
//
// A change needs a row in commands/users*_test.go, which have the real commands.
// This package is not part of the API, and may change in any release.
package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/glob"
)

// The users that exist without an ACL file.
const (
	UserDefault = "default"
	UserAdmin   = "admin"
)

// Category is the ACL category that a user needs to run a command.
type Category string

// The ACL categories. Every authenticated user may run connection commands, and CategoryAdmin includes
// CategoryClients.
const (
	CategoryDecide     Category = "decide"
	CategoryRead       Category = "read"
	CategoryAdmin      Category = "admin"
	CategoryConnection Category = "connection"
	CategoryClients    Category = "clients"
)

// User is an account and its permissions. It is immutable, except that it can be revoked.
type User struct {
	Name       string
	line       int // in the ACL file, or 0
	categories map[Category]bool
	commands   map[string]bool // by full name; overrides categories
	known      Commands
	anyKey     bool
	patterns   []keyPattern // unless anyKey is set, every key must match one of these
	account

	// A set has one User for each name, with a copy for each of its passwords. Clients get the copies.
	copies    map[secret]*User
	login     *login // set only in a copy
	usedSpare bool   // set only in a copy
}

// keyPattern is a compiled ACL key pattern and its source text.
type keyPattern struct {
	text string
	glob.Pattern
}

// account holds a user's credentials.
type account struct {
	enabled    bool
	noPassword bool     // the user needs no password
	secrets    []secret // the accepted passwords; all but the first are spares
	awaitsSwap bool
}

// secret is the SHA-256 digest of a password. The zero value stands for no password.
type secret = [sha256.Size]byte

// Users is the set of users. It does not change; a new set replaces it.
type Users struct {
	byName          map[string]*User
	hasCommandRules bool
}

// ErrACL marks an invalid ACL file. The error that wraps it gives the position of the mistake.
var ErrACL = errors.New("bad ACL")

// OpenUsers returns a single default user with all permissions and no password.
func OpenUsers(known Commands) *Users {
	return userSet(&User{
		Name: UserDefault, categories: allCategories(), anyKey: true, known: known,
		account: account{enabled: true, noPassword: true},
	})
}

// PasswordUsers returns two users: default may decide and read, and admin may do everything. It ignores empty
// passwords. Without passwords, default needs none. Without adminPasswords, admin is disabled.
func PasswordUsers(known Commands, passwords, adminPasswords []string) *Users {
	secrets, adminSecrets := digests(passwords), digests(adminPasswords)
	return userSet(&User{
		Name: UserDefault, anyKey: true, known: known,
		categories: map[Category]bool{CategoryConnection: true, CategoryDecide: true, CategoryRead: true},
		account:    account{enabled: true, noPassword: len(secrets) == 0, secrets: secrets},
	}, &User{
		Name: UserAdmin, anyKey: true, known: known, categories: allCategories(),
		account: account{enabled: len(adminSecrets) > 0, secrets: adminSecrets},
	})
}

func digests(passwords []string) (all []secret) {
	for _, password := range passwords {
		if password != "" {
			all = append(all, sha256.Sum256([]byte(password)))
		}
	}
	return all
}

func userSet(users ...*User) *Users {
	set := &Users{byName: make(map[string]*User, len(users))}
	for _, u := range users {
		set.add(u)
	}
	return set
}

func allCategories() map[Category]bool {
	return map[Category]bool{
		CategoryConnection: true, CategoryDecide: true, CategoryRead: true, CategoryAdmin: true, CategoryClients: true,
	}
}

// Authenticate returns the named user if the password is correct. An unknown name takes as long as
// a wrong password, so timing does not reveal user names.
func (u *Users) Authenticate(name, password []byte) (*User, bool) {
	sum := sha256.Sum256(password)
	user, known := u.byName[string(name)]
	if !known {
		user = &User{account: account{secrets: make([]secret, 1)}}
	}
	match := 0
	for i := range user.secrets {
		match |= subtle.ConstantTimeCompare(sum[:], user.secrets[i][:])
	}
	switch {
	case !user.enabled:
		return nil, false
	case user.noPassword:
		return user.copies[secret{}], true
	case match == 1:
		return user.copies[sum], true
	}
	return nil, false
}

// Initial returns the user of a new connection, or nil if the client must authenticate first.
func (u *Users) Initial() *User {
	if user := u.byName[UserDefault]; user != nil && user.enabled && user.noPassword {
		return user.copies[secret{}]
	}
	return nil
}

// Protected reports whether every client must authenticate.
func (u *Users) Protected() bool { return u.Initial() == nil }

// Named returns the user with that name, or nil. It checks no password, and the user may be disabled.
func (u *Users) Named(name string) *User { return u.byName[name] }

// Line returns the line of the ACL file that defines the user, or 0.
func (u *User) Line() int { return u.line }

// Runs reports whether the user has the category c. [User.CommandRule] overrides it for single commands.
func (u *User) Runs(c Category) bool { return c == CategoryConnection || u.categories[c] }

// Reaches reports whether the user's key patterns allow access to key.
func (u *User) Reaches(key []byte) bool {
	if u.anyKey {
		return true
	}
	return slices.ContainsFunc(u.patterns, func(p keyPattern) bool { return p.Matches(key) })
}

// ReachesAll reports whether the user has the key pattern ~*.
func (u *User) ReachesAll() bool { return u.anyKey }

// KeyPrefixes returns sorted prefixes, of which none begins with another. Every key that the user
// reaches has one of them.
func (u *User) KeyPrefixes() (prefixes []string) {
	if u.anyKey {
		return []string{""}
	}
	var all []string
	for _, p := range u.patterns {
		all = append(all, p.text[:strings.IndexAny(p.text+"*", glob.Special)])
	}
	slices.Sort(all)
	for _, prefix := range all {
		if len(prefixes) == 0 || !strings.HasPrefix(prefix, prefixes[len(prefixes)-1]) {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

// Names returns the sorted user names.
func (u *Users) Names() []string { return slices.Sorted(maps.Keys(u.byName)) }

// List returns one sorted line per user in ACL file syntax, without secrets.
func (u *Users) List() (lines []string) {
	for _, name := range u.Names() {
		lines = append(lines, u.Named(name).String())
	}
	return lines
}

// String formats the user in ACL file syntax, without secrets.
func (u *User) String() string {
	words := []string{"user", u.Name, "off"}
	if u.enabled {
		words[2] = "on"
	}
	switch {
	case u.noPassword:
		words = append(words, "nopass")
	case len(u.secrets) > 0:
		words = append(words, "(password)")
	}
	if u.anyKey {
		words = append(words, "~*")
	}
	for _, p := range u.patterns {
		words = append(words, "~"+p.text)
	}
	for _, c := range []Category{CategoryDecide, CategoryRead, CategoryAdmin} {
		if u.categories[c] {
			words = append(words, "+@"+string(c))
		}
	}
	if u.categories[CategoryClients] && !u.categories[CategoryAdmin] {
		words = append(words, "+@"+string(CategoryClients))
	}
	return strings.Join(append(words, u.commandRules()...), " ")
}
