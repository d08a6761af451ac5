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
	"github.com/rlserver/rlserver/internal/entrance/acl"
)

// userList holds the users from the passwords and the ACL file.
type userList struct {
	users    *commands.Users
	warnings []string
}

// CommandPasswordVariable is the environment variable with the password of the subcommands. No server reads it.
const CommandPasswordVariable = "RLSERVER_CLI_PASSWORD" //nolint:gosec // not a password

// readUserList reads the passwords and the ACL file.
func (c *Config) readUserList() (userList, error) {
	passwords, warnings, err1 := c.readPasswords("password", c.password, c.passwordFile)
	adminPasswords, adminWarnings, err2 := c.readPasswords("admin-password", c.adminPassword, c.adminPasswordFile)
	users, err3 := readACL(c.aclFile)
	if err := errors.Join(err1, err2, err3); err != nil {
		return userList{}, err
	}
	list := userList{users: users, warnings: append(warnings, adminWarnings...)}
	var err error
	switch {
	case slices.ContainsFunc(passwords, func(p string) bool { return slices.Contains(adminPasswords, p) }):
		return userList{}, errors.New("the passwords of default and admin are the same: applications could change everything; " +
			"change --admin-password or --admin-password-file")
	case users != nil:
		err = c.addPasswords(users, passwords, adminPasswords)
	case passwords == nil && adminPasswords == nil:
		list.users = commands.OpenUsers()
	default:
		list.users = commands.PasswordListUsers(passwords, adminPasswords)
	}
	return list, err
}

// addPasswords adds default and admin to the users of the ACL file, each only if it has a password.
func (c *Config) addPasswords(users *commands.Users, passwords, adminPasswords []string) error {
	all, builtIn := (*acl.Users)(users), (*acl.Users)(commands.PasswordListUsers(passwords, adminPasswords))
	// The variable of the subcommands may hold any user's password, which must not become that of admin.
	if weaker := all.WeakerWithPasswordOf(builtIn.Named(acl.UserAdmin)); weaker != nil && weaker.Name != acl.UserAdmin {
		return c.clash("admin-password", weaker, "has the same password, and could change everything")
	}
	for _, user := range []struct {
		name, flag string
		given      bool
	}{{acl.UserDefault, "password", passwords != nil}, {acl.UserAdmin, "admin-password", adminPasswords != nil}} {
		if user.given && !all.Adopt(builtIn.Named(user.name)) {
			return c.clash(user.flag, all.Named(user.name), "is defined by both")
		}
	}
	return nil
}

// clash returns the error for a password that does not fit a user of the ACL file.
func (c *Config) clash(flag string, user *acl.User, why string) error {
	advice := "remove one of them"
	if c.lines[flag].variable {
		advice = "if the variable is meant for the subcommands, name it " + CommandPasswordVariable
	}
	if !c.IsSet(flag) {
		flag += "-file"
	}
	return fmt.Errorf("--%s and --acl-file cannot be combined: the user %s (%s: line %d) %s; %s",
		flag, user.Name, c.aclFile, user.Line(), why, advice)
}

// readPasswords returns the strings that a client may send for one configured password, or nil if
// the password is not set. Besides the decoded password, the raw text is accepted, with quotes,
// a line end or a byte order mark, because existing clients may send it that way.
func (c *Config) readPasswords(flag string, value secretValue, file string) (forms, warnings []string, err error) {
	password, written, where := string(value), c.lines[flag].written, cmp.Or(c.lines[flag].place, "--"+flag)
	if file != "" {
		read, err := readPasswordFile(file)
		if err != nil {
			return nil, nil, err
		}
		password, written = read.values[0], read.written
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

// readACL returns the users of an ACL file, or nil if file is "".
func readACL(file string) (*commands.Users, error) {
	if file == "" {
		return nil, nil //nolint:nilnil // the file is optional
	}
	text, err := input.ReadFile(file)
	if err != nil {
		return nil, err
	}
	users, err := commands.ParseACL(bytes.NewReader(text.Raw))
	if err != nil {
		return nil, mapErrors(err, func(err error) error { return fmt.Errorf("%s: %w", file, err) })
	}
	return users, nil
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

// Reload reads the ACL file and the password files again. The old users stay in effect if the files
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
