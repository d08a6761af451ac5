package commands

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
)

// The users that exist without an ACL file.
const (
	UserDefault = "default"
	UserAdmin   = "admin"
)

// User is somebody who got in, and what they may do. It does not change, but for
// being revoked.
type User struct {
	Name     string
	revoked  atomic.Bool
	may      map[Category]bool
	anyKey   bool
	patterns []keyPattern // a key must match one unless anyKey
	account
}

// keyPattern is a glob and how it was written.
type keyPattern struct {
	text string
	globPattern
}

// account is how a user proves to be one.
type account struct {
	enabled bool
	open    bool                // no password is asked for
	secrets [][sha256.Size]byte // of the passwords, any of which will do
}

// Users is the set of users. It does not change; a new set replaces it.
type Users struct {
	byName map[string]*User
}

// ErrACL is returned for an ACL that cannot be used; it is wrapped with the
// line and the word.
var ErrACL = errors.New("bad ACL")

// OpenUsers lets everybody do everything, as a server without a password does.
func OpenUsers() *Users {
	return userSet(&User{
		Name: UserDefault, may: mayAll(), anyKey: true,
		account: account{enabled: true, open: true},
	})
}

// PasswordUsers has the user `default`, who may decide and read, and `admin`,
// who may do everything. An empty password leaves default open to everybody,
// and admin out.
func PasswordUsers(password, adminPassword string) *Users {
	return PasswordListUsers([]string{password}, []string{adminPassword})
}

// PasswordListUsers is PasswordUsers with several passwords for each user. It
// ignores empty passwords.
func PasswordListUsers(passwords, adminPasswords []string) *Users {
	secrets, adminSecrets := digests(passwords), digests(adminPasswords)
	return userSet(&User{
		Name: UserDefault, anyKey: true,
		may:     map[Category]bool{CategoryConnection: true, CategoryDecide: true, CategoryRead: true},
		account: account{enabled: true, open: len(secrets) == 0, secrets: secrets},
	}, &User{
		Name: UserAdmin, anyKey: true, may: mayAll(),
		account: account{enabled: len(adminSecrets) > 0, secrets: adminSecrets},
	})
}

func digests(passwords []string) (all [][sha256.Size]byte) {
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
		set.byName[u.Name] = u
	}
	return set
}

func mayAll() map[Category]bool {
	return map[Category]bool{CategoryConnection: true, CategoryDecide: true, CategoryRead: true, CategoryAdmin: true}
}

// Authenticate returns the user if the password is theirs. It takes as long
// for a name that does not exist as for a wrong password.
func (u *Users) Authenticate(name, password []byte) (*User, bool) {
	sum := sha256.Sum256(password)
	user, known := u.byName[string(name)]
	if !known {
		user = &User{account: account{secrets: make([][sha256.Size]byte, 1)}}
	}
	match := 0
	for i := range user.secrets {
		match |= subtle.ConstantTimeCompare(sum[:], user.secrets[i][:])
	}
	if known && user.enabled && (user.open || match == 1) {
		return user, true
	}
	return nil, false
}

// Revoke ends the rights of users by name. Who came in while the set was replaced
// is one of them, and may not have been there to be killed.
func (u *Users) Revoke(which func(name string) bool) {
	for name, user := range u.byName {
		if which(name) {
			user.revoked.Store(true)
		}
	}
}

// Initial is the user a new connection is, nil if it must authenticate first.
func (u *Users) Initial() *User {
	if user := u.byName[UserDefault]; user != nil && user.enabled && user.open {
		return user
	}
	return nil
}

// Protected says whether everybody who connects must authenticate.
func (u *Users) Protected() bool { return u.Initial() == nil }

// Runs says whether the user may run commands of a category.
func (u *User) Runs(c Category) bool { return c == CategoryConnection || u.may[c] }

// Reaches says whether the user may name key.
func (u *User) Reaches(key []byte) bool {
	if u.anyKey {
		return true
	}
	return slices.ContainsFunc(u.patterns, func(p keyPattern) bool { return p.matches(key) })
}

// List describes every user as an ACL file would, without the passwords'
// digests: nobody needs to see them.
func (u *Users) List() []string {
	lines := make([]string, 0, len(u.byName))
	for _, user := range u.byName {
		lines = append(lines, user.String())
	}
	slices.Sort(lines)
	return lines
}

// Names lists the users.
func (u *Users) Names() []string {
	names := make([]string, 0, len(u.byName))
	for name := range u.byName {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// String is the user's line, without secrets.
func (u *User) String() string {
	words := []string{"user", u.Name, "off"}
	if u.enabled {
		words[2] = "on"
	}
	switch {
	case u.open:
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
		if u.may[c] {
			words = append(words, "+@"+string(c))
		}
	}
	return strings.Join(words, " ")
}
