package commands

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file has the ACL rules +command and -command. Such a rule overrides the user's categories,
// until a later rule for a category of that command cancels it.

// aclCommands returns every command and subcommand that can run, by its full name, such as config|get.
func aclCommands() map[string]*Command {
	all := map[string]*Command{}
	for _, c := range Table() {
		if c.Run != nil {
			all[c.Name] = &c
		}
		for _, sub := range c.Sub {
			all[c.Name+"|"+sub.Name] = &sub
		}
	}
	return all
}

// CommandRule reports whether a rule +command or -command applies to a command, and which. command is
// the name in [Table], or command|subcommand. Without such a rule, the command's category decides.
func (u *User) CommandRule(command string) (allowed, ok bool) {
	allowed, ok = u.commands[command]
	return allowed, ok
}

// HasCommandRules reports whether a rule +command or -command applies to any user.
func (u *Users) HasCommandRules() bool { return u.hasCommandRules }

// mayRun reports whether the user may run c, whose full name is name.
func (u *User) mayRun(name string, c *Command) bool {
	if allowed, ok := u.commands[name]; ok {
		return allowed
	}
	return u.Runs(c.Category) || slices.ContainsFunc(c.aclCategories(), u.Runs)
}

// setCommandRule applies +word or -word. An alias stands for its command, and a command for all its
// subcommands.
func (u *User) setCommandRule(word string, allowed bool) error {
	name, sub, hasSub := strings.Cut(strings.ToLower(word), "|")
	for _, c := range Table() {
		if slices.Contains(c.Aliases, name) {
			name = c.Name
		}
	}
	if hasSub {
		name += "|" + sub
	}
	found := false
	for full, c := range aclCommands() {
		if full != name && !strings.HasPrefix(full, name+"|") {
			continue
		}
		if !allowed && c.Flags&FlagNoAuth != 0 {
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
	if len(u.commands) == 0 {
		return
	}
	all := aclCommands()
	maps.DeleteFunc(u.commands, func(name string, allowed bool) bool {
		included := func(c Category) bool { return slices.Contains(categories, c) }
		return (granted || allowed) && slices.ContainsFunc(all[name].aclCategories(), included)
	})
}

// commandRules returns the user's rules for commands as sorted words. A command whose subcommands all
// have the same rule is one word.
func (u *User) commandRules() (words []string) {
	all := aclCommands()
	for _, name := range slices.Sorted(maps.Keys(u.commands)) {
		allowed := u.commands[name]
		word, _, _ := strings.Cut(name, "|")
		prefix := word + "|"
		for other := range all {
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
