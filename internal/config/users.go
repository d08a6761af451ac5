package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/base/input"
)

// userList holds the users from the passwords or the ACL file.
type userList struct {
	users    *commands.Users
	warnings []string
}

// readUserList reads the ACL file if one is set, and otherwise the passwords.
func (c *Config) readUserList() (userList, error) {
	if c.aclFile != "" {
		return readACL(c.aclFile)
	}
	passwords, warnings, err1 := c.readPasswords("password", c.password, c.passwordFile)
	adminPasswords, adminWarnings, err2 := c.readPasswords("admin-password", c.adminPassword, c.adminPasswordFile)
	if err := errors.Join(err1, err2); err != nil {
		return userList{}, err
	}
	switch {
	case passwords == nil && adminPasswords == nil:
		return userList{users: commands.OpenUsers()}, nil
	case slices.ContainsFunc(passwords, func(p string) bool { return slices.Contains(adminPasswords, p) }):
		return userList{}, errors.New("the passwords of default and admin are the same: applications could change everything; " +
			"change --admin-password or --admin-password-file")
	}
	return userList{
		users:    commands.PasswordListUsers(passwords, adminPasswords),
		warnings: append(warnings, adminWarnings...),
	}, nil
}

// readPasswords returns the strings that a client may send for one configured password, or nil if
// the password is not set. Besides the decoded password, the raw text is accepted, with quotes,
// a line end or a byte order mark, because existing clients may send it that way.
func (c *Config) readPasswords(flag string, value secretValue, file string) (forms, warnings []string, err error) {
	password, written, where := string(value), c.lines[flag].written, cmp.Or(c.lines[flag].place, "--"+flag)
	if file != "" {
		if password, written, err = readSecretForms(file); err != nil {
			return nil, nil, err
		}
		where = file + ": line 1"
	}
	if password == "" {
		return nil, nil, nil
	}
	if forms = []string{password}; file == "" {
		forms = PasswordForms(password)
	}
	if len(written) > len(password) {
		forms = append(forms, written)
	}
	return forms, secretWarnings(forms[0], where), nil
}

func readACL(file string) (userList, error) {
	acl, err := input.ReadFile(file)
	if err != nil {
		return userList{}, err
	}
	users, err := commands.ParseACL(bytes.NewReader(acl.Raw))
	if err != nil {
		return userList{}, mapErrors(err, func(err error) error { return fmt.Errorf("%s: %w", file, err) })
	}
	return userList{users: users}, nil
}

// Users holds the current users of a running node. Any goroutine may read them.
type Users struct {
	cfg     *Config
	current atomic.Pointer[userList]
}

// NewUsers returns a Users that initially holds the users read when cfg was validated.
func NewUsers(cfg *Config) *Users {
	u := &Users{cfg: cfg}
	u.current.Store(&cfg.userList)
	return u
}

// Current returns the users in effect.
func (u *Users) Current() *commands.Users { return u.current.Load().users }

// Warnings lists probable mistakes in the current passwords.
func (u *Users) Warnings() []string { return u.current.Load().warnings }

// Reload reads the ACL file or the password files again. The old users stay in effect if the files
// have a mistake, or would let clients on other machines in without authentication. Clients that
// have lost their password or a right are logged out; see commands.Users.TakeOver. Calls of Reload
// must not overlap.
func (u *Users) Reload() error {
	next, err := u.cfg.readUserList()
	if err != nil {
		return err
	}
	if err := errors.Join(u.cfg.checkListeners(next.users)...); err != nil {
		return err
	}
	next.users.TakeOver(u.Current())
	u.current.Store(&next)
	return nil
}

// AccessMode returns how clients authenticate, for the server log and `rlserver check`: "acl-file",
// "password", or "open" if they need no password.
func (c *Config) AccessMode() string {
	switch {
	case c.aclFile != "":
		return "acl-file"
	case c.userList.users.Protected():
		return "password"
	}
	return "open"
}
