package acl

import "slices"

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
