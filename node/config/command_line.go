package config

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
)

// NewFlagSet returns an empty set of flags that prints nothing, and returns its errors.
func NewFlagSet() *pflag.FlagSet {
	fs := pflag.NewFlagSet("rlserver", pflag.ContinueOnError)
	fs.SetOutput(io.Discard)
	return fs
}

// parseArgs sets the flags in args, as cobra does for the rlserver command.
func (c *Config) parseArgs(args []string) error {
	c.flagSet.SetInterspersed(false)
	err := c.flagSet.Parse(args)
	return cmp.Or(FlagMistake(c.flagSet, args, err), StrayWord(c.flagSet, args))
}

var errNoFlag = errors.New("a word begins with a dash, but is no flag; write --name or --name=value, with two dashes")

// FlagMistake returns the mistake among the flags in args, or nil. err is the result of parsing args with fs.
// Unlike err, the mistake quotes a word only if it looks like a flag's name, because others may hold a secret.
func FlagMistake(fs *pflag.FlagSet, args []string, err error) error {
	if missing := missingValue(fs, args); missing != nil {
		return missing
	}
	if errors.Is(err, pflag.ErrHelp) || errors.As(err, new(*pflag.InvalidSyntaxError)) {
		return errNoFlag // pflag asks for help at any word that begins with -h, unless fs has that flag
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	afterOneDash := unknown.GetSpecifiedShortnames()
	name, _, _ := strings.Cut(cmp.Or(afterOneDash, unknown.GetSpecifiedName()), "=")
	if afterOneDash != "" || !settingName.MatchString(name) {
		err = errNoFlag
	}
	if meant := nearestFlag(fs, name); meant != "" {
		return fmt.Errorf("%w\nDid you mean --%s?", err, meant)
	}
	return err
}

// missingValue returns an error if a flag has taken the next flag as its value.
// That happens when a shell variable is empty, as in --password $UNSET --redirect.
func missingValue(fs *pflag.FlagSet, args []string) error {
	lookup := func(word string) *pflag.Flag {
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

// nearestFlag returns the name of the flag that typed misspells, or else those of all flags that begin with it.
func nearestFlag(fs *pflag.FlagSet, typed string) string {
	var names, longer []string
	fs.VisitAll(func(f *pflag.Flag) {
		names = append(names, f.Name)
		if len(typed) > 2 && strings.HasPrefix(f.Name, typed) {
			longer = append(longer, f.Name)
		}
	})
	return cmp.Or(input.Nearest(typed, names...), strings.Join(longer, " or --"))
}

// StrayWord returns an error if fs has stopped at a word of args that is no flag. The error gives only the word's
// position, because it may be part of a secret.
func StrayWord(fs *pflag.FlagSet, args []string) error {
	if fs.NArg() == 0 {
		return nil
	}
	return fmt.Errorf("unexpected argument: word %d after rlserver is not a flag; write a boolean value as --flag=false",
		len(args)-fs.NArg()+1)
}
