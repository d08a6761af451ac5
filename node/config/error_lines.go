package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// flagName finds a flag that is a word of its own. It also finds quoted values, so that a flag's
// name inside one is skipped.
var flagName = regexp.MustCompile(`"(?:\\.|[^"\\])*"|(?:^|[ (])--([a-z-]+)`)

// withSources adds to each error where its settings come from, so that the validation code need not
// know that. One line or variable goes before the error, and the sources of a conflict go after it.
func (c *Config) withSources(err error) error {
	return mapErrors(err, func(err error) error {
		names := c.settingsIn(err)
		switch {
		case !slices.ContainsFunc(names, func(name string) bool { return c.lines[name].place != "" }):
			return err
		case len(names) == 1:
			return fmt.Errorf("%s: %w", c.lines[names[0]].place, err)
		}
		var sources []string
		for _, name := range names {
			source := cmp.Or(c.lines[name].place, "the command line")
			if c.lines[name].variable {
				source = "the variable " + source
			}
			sources = append(sources, "--"+name+" is from "+source)
		}
		return fmt.Errorf("%w (%s)", err, strings.Join(sources, "; "))
	})
}

// settingsIn returns the settings that err is about, if they are set. It recognizes a setting by its name
// in the error's text, or by the path in a file error.
func (c *Config) settingsIn(err error) (names []string) {
	add := func(more ...string) {
		for _, name := range more {
			if c.IsSet(name) && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	for _, match := range flagName.FindAllStringSubmatch(err.Error(), -1) {
		add(match[1])
	}
	// Derive the flag name from errors of package server: "max args must ..." means --max-args.
	subject, _, _ := strings.Cut(err.Error(), " must ")
	add(strings.NewReplacer(" ", "-", "address", "addr").Replace(subject))
	switch { // these errors name only one side of a conflict
	case subject == "max query":
		add("max-bulk")
	case strings.HasPrefix(subject, "the passwords of default and admin"):
		add("password", "password-file")
	}
	if file, ok := errors.AsType[*os.PathError](err); ok && names == nil {
		for _, name := range slices.Sorted(maps.Keys(c.lines)) {
			if c.lines[name].value == file.Path {
				add(name)
			}
		}
	}
	return names
}

// mapErrors applies f to each of the errors that errors.Join has combined.
func mapErrors(err error, f func(error) error) error {
	if err == nil {
		return nil
	}
	joined, ok := err.(interface{ Unwrap() []error })
	// Split only the results of errors.Join. An error from fmt.Errorf can also wrap several errors,
	// but splitting it would lose its own text.
	if !ok || errors.Join(joined.Unwrap()...).Error() != err.Error() {
		return f(err)
	}
	var all []error
	for _, err := range joined.Unwrap() {
		all = append(all, mapErrors(err, f))
	}
	return errors.Join(all...)
}
