package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rlserver/rlserver/commands"
	"github.com/rlserver/rlserver/internal/input"
)

// roster is who may come in, as the passwords or the ACL file say it.
type roster struct {
	users    *commands.Users
	said     map[string]digest // of all that is said of a user, secrets included
	warnings []string
}

type digest [sha256.Size]byte

// readRoster reads the ACL file, or else the files of passwords.
func (c *config) readRoster() (roster, error) {
	if c.aclFile != "" {
		return readACL(c.aclFile)
	}
	passwords, warnings, err1 := c.readPasswords("password", c.password, c.passwordFile)
	adminPasswords, adminWarnings, err2 := c.readPasswords("admin-password", c.adminPassword, c.adminPasswordFile)
	if err := errors.Join(err1, err2); err != nil {
		return roster{}, err
	}
	switch {
	case passwords == nil && adminPasswords == nil:
		return roster{users: commands.OpenUsers()}, nil
	case slices.ContainsFunc(passwords, func(p string) bool { return slices.Contains(adminPasswords, p) }):
		return roster{}, errors.New("the passwords of default and admin are the same: applications could change everything; " +
			"change --admin-password or --admin-password-file")
	}
	return roster{
		users: commands.PasswordListUsers(passwords, adminPasswords),
		said: map[string]digest{
			commands.UserDefault: sha256.Sum256(fmt.Appendf(nil, "%q", passwords)),
			commands.UserAdmin:   sha256.Sum256(fmt.Appendf(nil, "%q", adminPasswords)),
		},
		warnings: append(warnings, adminWarnings...),
	}, nil
}

// readPasswords returns the accepted forms of one password, or nil if it is not set.
// A password also works as written, with its quotes or byte order mark, because
// existing clients may send it that way.
func (c *config) readPasswords(flag string, value secretValue, file string) (forms, warnings []string, err error) {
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
	forms = []string{password}
	if len(written) > len(password) {
		forms = append(forms, written)
	}
	return forms, secretWarnings(password, where), nil
}

func readACL(file string) (roster, error) {
	acl, err := input.ReadFile(file)
	if err != nil {
		return roster{}, err
	}
	users, err := commands.ParseACL(bytes.NewReader(acl.Raw))
	if err != nil {
		return roster{}, mapErrors(err, func(err error) error { return fmt.Errorf("%s: %w", file, err) })
	}
	said := make(map[string]digest)
	for line := range strings.Lines(string(acl.Text)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "user" {
			said[words[1]] = sha256.Sum256([]byte(strings.Join(words, " ")))
		}
	}
	return roster{users: users, said: said}, nil
}

// access is the roster in use. Any goroutine may ask for the users.
type access struct {
	cfg     *config
	current atomic.Pointer[roster]
}

func newAccess(cfg *config) *access {
	a := &access{cfg: cfg}
	a.current.Store(&cfg.roster)
	return a
}

func (a *access) users() *commands.Users { return a.current.Load().users }

// reload reads the roster again. It stays as it was if the new one has a
// mistake, or would open a door to the network. changed says of a user's name
// whether anything else is said of it now than before, so that who came in
// under it must prove to be it again.
func (a *access) reload() (changed func(user string) bool, err error) {
	next, err := a.cfg.readRoster()
	if err != nil {
		return nil, err
	}
	if err := errors.Join(a.cfg.checkDoors(next.users)...); err != nil {
		return nil, err
	}
	before := a.current.Swap(&next)
	changed = func(user string) bool {
		was, existed := before.said[user]
		is, exists := next.said[user]
		return was != is || existed != exists
	}
	before.users.Revoke(changed)
	return changed, nil
}

// describe is for the log: how one gets in.
func (c *config) describeAccess() string {
	switch {
	case c.aclFile != "":
		return "acl-file"
	case c.roster.users.Protected():
		return "password"
	}
	return "open"
}
