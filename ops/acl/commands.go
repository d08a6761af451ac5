package acl

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file has the ACL rules +command and -command. Such a rule overrides the user's categories,
// until a later rule for a category of that command cancels it.

// Commands has every command and subcommand that can run, by its full name, such as config|get.
type Commands map[string]Command

// Command is what the rules need to know about a command.
type Command struct {
	Aliases    []string   // of the part of its name before |
	Categories []Category // a user needs one of them
	NoLogin    bool
	HasKeys    bool // its arguments name buckets, so key patterns confine it
}

// CategoriesOf returns the categories of which a user needs one for a command whose work the admin server does too.
// The first is the command's own. A command that is not listed needs CategoryAdmin.
func CategoriesOf(command string) []Category {
	switch command {
	case "rl.client.get", "rl.client.list":
		return RecordReaders()
	case "rl.client.set", "rl.client.del", "rl.grant":
		return []Category{CategoryClients}
	case "rl.cluster.status", "rl.node.list", "rl.top", "rl.explain", "rl.policy.get", "rl.policy.list":
		return []Category{CategoryRead}
	}
	return []Category{CategoryAdmin}
}

// RecordReaders returns the categories that may read records. A user with only @clients can read what it writes.
func RecordReaders() []Category { return []Category{CategoryRead, CategoryClients} }

// CommandRule reports whether a rule +command or -command applies to a command, and which. command is
// the command's name, or command|subcommand. Without such a rule, the command's category decides.
func (u *User) CommandRule(command string) (allowed, ok bool) {
	allowed, ok = u.commands[command]
	return allowed, ok
}

// HasCommandRules reports whether a rule +command or -command applies to any user.
func (u *Users) HasCommandRules() bool { return u.hasCommandRules }

// MayRun reports whether the user may run the command with this full name and these categories.
func (u *User) MayRun(name string, categories []Category) bool {
	if len(u.commands) > 0 { // few users have such rules, and every command comes here
		if allowed, ok := u.commands[name]; ok {
			return allowed
		}
	}
	return slices.ContainsFunc(categories, func(c Category) bool { return u.Runs(c) }) //nolint:gocritic // a method value is not inlined
}

// UnconfinedRight returns a right with which a user can affect all clients although it has key patterns for only
// some: "@admin", a command, or "".
func (u *User) UnconfinedRight() string {
	switch {
	case !u.enabled || u.anyKey || len(u.patterns) == 0:
		return ""
	case u.categories[CategoryAdmin]:
		return "@admin"
	}
	for _, name := range slices.Sorted(maps.Keys(u.commands)) {
		if c := u.known[name]; u.commands[name] && !c.HasKeys && slices.Contains(c.Categories, CategoryAdmin) {
			return name
		}
	}
	return ""
}

// setCommandRule applies +word or -word. An alias stands for its command, and a command for all its
// subcommands.
func (u *User) setCommandRule(word string, allowed bool) error {
	name, sub, hasSub := strings.Cut(strings.ToLower(word), "|")
	for full, c := range u.known {
		if slices.Contains(c.Aliases, name) {
			name, _, _ = strings.Cut(full, "|")
		}
	}
	if hasSub {
		name += "|" + sub
	}
	found := false
	for full, c := range u.known {
		if full != name && !strings.HasPrefix(full, name+"|") {
			continue
		}
		if !allowed && c.NoLogin {
			return fmt.Errorf("-%s has no effect, because %s needs no login", name, strings.ToUpper(name))
		}
		u.commands[full] = allowed
		found = true
	}
	if !found {
		return fmt.Errorf("unknown command %q; want a name that COMMAND LIST has, such as rl.refund or config|set",
			withoutPassword(word))
	}
	return nil
}

// cancelCommandRules deletes the rules that +@category or -@category overrides. -@category keeps a
// -command, because another category may still include that command.
func (u *User) cancelCommandRules(categories []Category, granted bool) {
	maps.DeleteFunc(u.commands, func(name string, allowed bool) bool {
		included := func(c Category) bool { return slices.Contains(categories, c) }
		return (granted || allowed) && slices.ContainsFunc(u.known[name].Categories, included)
	})
}

// commandRules returns the user's rules for commands as sorted words. A command whose subcommands all
// have the same rule is one word.
func (u *User) commandRules() (words []string) {
	for _, name := range slices.Sorted(maps.Keys(u.commands)) {
		allowed := u.commands[name]
		word, _, _ := strings.Cut(name, "|")
		prefix := word + "|"
		for other := range u.known {
			rule, ok := u.commands[other]
			if strings.HasPrefix(other+"|", prefix) && (!ok || rule != allowed) {
				word = name
			}
		}
		if allowed {
			words = append(words, "+"+word)
		} else {
			words = append(words, "-"+word)
		}
	}
	return slices.Compact(words)
}
