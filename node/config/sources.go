package config

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// sourceReader sets the flags that the command line has not set: from the environment, and then from the
// --config file. It collects every mistake, so that one start reports them all.
type sourceReader struct {
	fs        *pflag.FlagSet
	lookupEnv func(string) (string, bool)

	lines map[string]configLine // the settings that were taken from the file or the environment
	errs  []error
}

// readSettings fills fs from the environment and the --config file. It returns the variables and the lines of the
// file that took effect.
func readSettings(fs *pflag.FlagSet, lookupEnv func(string) (string, bool)) (map[string]configLine, error) {
	s := &sourceReader{fs: fs, lookupEnv: lookupEnv, lines: map[string]configLine{}}
	s.readEnvironment()
	s.readFile(fs.Lookup("config").Value.String())
	return s.lines, errors.Join(s.errs...)
}

func (s *sourceReader) fail(format string, a ...any) {
	s.errs = append(s.errs, fmt.Errorf(format, a...))
}

func (s *sourceReader) readEnvironment() {
	s.fs.VisitAll(func(f *pflag.Flag) {
		// Ignore RLSERVER_VERSION: container images set it to their version, and do not mean --version.
		name := EnvName(f.Name)
		written, _ := s.lookupEnv(name)
		if value := envValue(f, written); value != "" && !f.Changed && f.Name != "version" {
			s.lines[f.Name] = configLine{place: name, variable: true, name: f.Name, value: value}
			s.errs = append(s.errs, s.set(f, value, name))
			if f.Name == "dir" && value != written {
				s.checkNoDataIn(written, value)
			}
		}
	})
}

// checkNoDataIn fails if a directory has the variable's untrimmed text as its name. The node would otherwise
// start empty beside its data.
func (s *sourceReader) checkNoDataIn(written, trimmed string) {
	if _, err := os.Stat(written); err == nil {
		s.fail("%s: the data directory %q has a line end or byte order mark in its name; rename it to %q",
			EnvName("dir"), written, trimmed)
	}
}

// envValue returns the value of f for the text of its environment variable.
func envValue(f *pflag.Flag, written string) string {
	value := trimLine(written)
	_, isSecret := f.Value.(*secretValue)
	switch {
	case value == written, isSecret: // readPasswords trims a secret
		return written
	case value == "" && slices.Contains(accessFlags(), f.Name):
		return written // an error is safer than an open server
	}
	return value
}

// trimLine removes what a file leaves around a value that was copied from it into the environment:
// a byte order mark, and the line end or its CR.
func trimLine(text string) string {
	return strings.TrimRight(strings.TrimPrefix(text, "\ufeff"), "\r\n")
}

// set parses value into the flag f. name is what an error calls the setting: its environment
// variable, or its name in the --config file.
func (s *sourceReader) set(f *pflag.Flag, value, name string) error {
	if err := s.fs.Set(f.Name, value); err != nil {
		return fmt.Errorf("invalid value %q for %s: %w", value, name, errors.Unwrap(err)) // err would name the flag
	}
	return nil
}

// EnvName returns the name of a flag's environment variable.
func EnvName(flagName string) string {
	return "RLSERVER_" + strings.ToUpper(strings.ReplaceAll(flagName, "-", "_"))
}
