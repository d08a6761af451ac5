package acl

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rlserver/rlserver/internal/base/glob"
)

// login is shared by the clients that have logged in with one name and password. It lasts through
// changes of the users, until these clients lose their password or a right.
type login struct {
	user atomic.Pointer[User] // their user in the newest set; nil once they are logged out
}

// add adds a user to a set that is not in use yet.
func (u *Users) add(user *User) {
	u.byName[user.Name] = user
	u.hasCommandRules = u.hasCommandRules || len(user.commands) > 0
	user.copies = map[secret]*User{}
	for _, s := range append([]secret{{}}, user.secrets...) {
		user.attach(s, new(login))
	}
}

// Adopt adds a user of another set to u, which must not be in use yet. It returns false if u has that name.
func (u *Users) Adopt(user *User) bool {
	if u.byName[user.Name] != nil {
		return false
	}
	u.add(user)
	return true
}

// WeakerWithPasswordOf returns a user that has a password of other, but not all of its rights, or nil.
func (u *Users) WeakerWithPasswordOf(other *User) *User {
	for _, name := range u.Names() {
		user := u.byName[name]
		shared := slices.ContainsFunc(user.secrets, func(s secret) bool { return slices.Contains(other.secrets, s) })
		if shared && !user.hasRightsOf(other) {
			return user
		}
	}
	return nil
}

// attach makes the copy of u for a password, and gives it to the clients of l.
func (u *User) attach(s secret, l *login) {
	c := *u
	c.copies, c.login = nil, l
	c.usedSpare = u.isSpare(s)
	u.copies[s] = &c
	l.user.Store(&c)
}

// Current returns what has become of a client's user, or nil if the client is not logged in.
func (u *User) Current() *User {
	if u == nil || u.login == nil {
		return u
	}
	return u.login.user.Load()
}

// TakeOver moves the clients of old to u, which must not be in use yet. A client stays logged in,
// with its new rights, unless u refuses its password or lacks one of its rights.
func (u *Users) TakeOver(old *Users) {
	for name, before := range old.byName {
		after := u.byName[name]
		if after != nil {
			after.awaitsSwap = AwaitsSwap(before.secrets, after.secrets, before.awaitsSwap)
		}
		for s, c := range before.copies {
			if c.Current() != nil && after != nil && after.accepts(s) && after.hasRightsOf(before) {
				after.attach(s, c.login)
			} else {
				c.login.user.Store(nil)
			}
		}
	}
}

func (a account) accepts(s secret) bool {
	return a.enabled && (a.noPassword || slices.Contains(a.secrets, s))
}

// hasRightsOf reports whether u certainly may do all that other may.
func (u *User) hasRightsOf(other *User) bool {
	for name, c := range u.known {
		if other.MayRun(name, c.Categories) && !u.MayRun(name, c.Categories) {
			return false
		}
	}
	if u.anyKey || other.anyKey {
		return u.anyKey
	}
	for _, narrow := range other.patterns {
		if !slices.ContainsFunc(u.patterns, func(wide keyPattern) bool { return wide.covers(narrow) }) {
			return false
		}
	}
	return true
}

// covers reports whether p certainly matches every key that other matches. It recognizes equal
// patterns, single keys, and prefixes such as user:* for user:a*.
func (p keyPattern) covers(other keyPattern) bool {
	if !strings.ContainsAny(other.text, glob.Special) {
		return p.Matches([]byte(other.text))
	}
	if prefix, ok := strings.CutSuffix(p.text, "*"); ok && !strings.ContainsAny(prefix, glob.Special) {
		return strings.HasPrefix(other.text, prefix)
	}
	return p.text == other.text
}

// A spare password is one that a user has besides its first, as during a change of the password.

func (a account) isSpare(s secret) bool {
	return !a.noPassword && slices.Index(a.secrets, s) > 0
}

// HasPassword reports whether the user can log in, and needs a password for that.
func (u *User) HasPassword() bool { return u.enabled && !u.noPassword }

// HasSpare reports whether the user has a spare password.
func (u *User) HasSpare() bool { return slices.ContainsFunc(u.secrets, u.isSpare) }

// UsedSpare reports whether a client that got u from a login has sent a spare password. u may be nil.
func (u *User) UsedSpare() bool { return u != nil && u.usedSpare }

// AwaitsSwap reports whether a reload has given the user a spare password, and its first has not changed since.
func (u *User) AwaitsSwap() bool { return u.awaitsSwap }

// AwaitsSwap reports whether the first value of a secret is older than another, after a reload has changed its
// values from before to after. awaited is the result for the previous reload.
func AwaitsSwap[T comparable](before, after []T, awaited bool) bool {
	if len(before) == 0 || len(after) < 2 || before[0] != after[0] {
		return false
	}
	return awaited || slices.ContainsFunc(after, func(value T) bool { return !slices.Contains(before, value) })
}
