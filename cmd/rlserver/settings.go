package main

import (
	"errors"
	"flag"
	"fmt"
	"strings"
)

// settings fills a flag set from the command line, the environment and the
// file that --config names. What stands first in this list wins. Every mistake
// is kept, so that one start shows them all.
type settings struct {
	fs     *flag.FlagSet
	getenv func(string) string

	given map[string]bool       // by what wins over the source that is being read
	lines map[string]configLine // the settings that were taken from the file
	errs  []error
}

// readSettings returns the names of the flags on the command line, and the lines
// of the file that took effect.
// Asking for help is the only mistake it returns alone, as flag.ErrHelp.
func readSettings(fs *flag.FlagSet, args []string, getenv func(string) string) (typed map[string]bool, lines map[string]configLine, err error) {
	s := &settings{fs: fs, getenv: getenv, lines: map[string]configLine{}}
	if err := s.readArgs(args); err != nil {
		return nil, nil, err
	}
	typed = s.names()
	s.given = typed
	s.readEnvironment()
	s.given = s.names()
	s.readFile(fs.Lookup("config").Value.String())
	return typed, s.lines, errors.Join(s.errs...)
}

func (s *settings) bad(format string, a ...any) { s.errs = append(s.errs, fmt.Errorf(format, a...)) }

// readArgs goes on behind a mistake, at the next word that looks like a flag.
// Words that are none are not repeated: they may be half of a secret.
func (s *settings) readArgs(args []string) error {
	rest := args
	for len(rest) > 0 {
		err := s.fs.Parse(rest)
		if errors.Is(err, flag.ErrHelp) {
			return err
		}
		read := rest[:len(rest)-s.fs.NArg()]
		rest = s.fs.Args()
		s.errs = append(s.errs, missingValue(s.fs, read))
		if err != nil && strings.HasPrefix(err.Error(), "bad flag syntax") {
			// Package flag does not consume this word, and its error would quote the value.
			err = fmt.Errorf("word %d after rlserver is not a flag; write --name value or --name=value", len(args)-len(rest)+1)
			rest = rest[1:]
		}
		if err == nil && len(rest) > 0 {
			err = errors.New("unexpected argument: the first word behind rlserver must be a flag, check, policies, cluster or inspect")
			if word := len(args) - len(rest) + 1; word > 1 { // it could be a password, and is not repeated
				err = fmt.Errorf("unexpected argument: word %d behind rlserver is no flag; one that is true or false is written --flag=false", word)
			}
			rest = rest[1:]
		}
		if err == nil {
			break
		}
		s.errs = append(s.errs, err)
		for len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
			rest = rest[1:]
		}
	}
	return nil
}

func (s *settings) readEnvironment() {
	s.fs.VisitAll(func(f *flag.Flag) {
		// RLSERVER_VERSION is what images call the version they hold.
		name := environment(f.Name)
		if value := s.getenv(name); value != "" && !s.given[f.Name] && f.Name != "version" {
			s.errs = append(s.errs, s.set(f, value, name))
		}
	})
}

// missingValue returns an error if a flag has taken the next flag as its value.
// That happens when a shell variable is empty, as in --password $UNSET --redirect.
func missingValue(fs *flag.FlagSet, args []string) error {
	lookup := func(word string) *flag.Flag {
		if !strings.HasPrefix(word, "-") {
			return nil
		}
		return fs.Lookup(strings.TrimLeft(word, "-"))
	}
	for i := 1; i < len(args); i++ {
		name, _, _ := strings.Cut(args[i], "=")
		if f, next := lookup(args[i-1]), lookup(name); f != nil && !isBool(f) && next != nil {
			return fmt.Errorf("--%s has no value: the next word is the flag --%s", f.Name, next.Name)
		}
	}
	return nil
}

// set gives a flag its value. The error calls the setting name.
func (s *settings) set(f *flag.Flag, value, name string) error {
	if err := s.fs.Set(f.Name, value); err != nil {
		return fmt.Errorf("invalid value %q for %s: %w", value, name, err)
	}
	return nil
}

// names are the flags that were set so far.
func (s *settings) names() map[string]bool {
	set := make(map[string]bool)
	s.fs.Visit(func(f *flag.Flag) { set[f.Name] = true })
	return set
}

// environment is the name of a flag's environment variable.
func environment(flagName string) string {
	return "RLSERVER_" + strings.ToUpper(strings.ReplaceAll(flagName, "-", "_"))
}
