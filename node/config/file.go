package config

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/rlserver/rlserver/internal/base/input"
)

// configLine is one setting in the --config file or in the environment.
type configLine struct {
	place    string // for messages: the file and line number, or the name of the variable
	variable bool
	name     string
	value    string // without quotes
	written  string // the value with its quotes; empty for a variable, or if the line has no value
}

var (
	quotedValue = regexp.MustCompile(`^("(?:[^"\\]|\\.)*"|'(?:[^']|\\')*')(?:\s+#.*)?$`)
	comment     = regexp.MustCompile(`(^|\s+)#.*`)
	escape      = regexp.MustCompile(`\\(x[[:xdigit:]]{2}|.)`)
	settingName = regexp.MustCompile(`^[a-z][a-z_-]{0,30}$`)
)

// parseConfigLine splits `name value # comment`. The name is empty if the line has
// no setting. A value without matching quotes around it stays as it is.
func parseConfigLine(text string) configLine {
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "#") {
		return configLine{}
	}
	end := strings.IndexFunc(text+" ", unicode.IsSpace)
	name, rest := text[:end], strings.TrimSpace(text[end:])
	if quoted := quotedValue.FindStringSubmatch(rest); quoted != nil {
		return configLine{name: name, value: unquote(quoted[1]), written: quoted[1]}
	}
	rest = comment.ReplaceAllString(rest, "")
	return configLine{name: name, value: rest, written: rest}
}

// unquote removes the quotes and resolves the escapes of redis.conf.
func unquote(quoted string) string {
	text := quoted[1 : len(quoted)-1]
	if quoted[0] == '\'' {
		return strings.ReplaceAll(text, `\'`, `'`)
	}
	return escape.ReplaceAllStringFunc(text, func(code string) string {
		if char, err := strconv.Unquote(`"` + code + `"`); err == nil && strings.ContainsAny(code[1:2], "xnrtba") {
			return char
		}
		return code[1:]
	})
}

func (s *sourceReader) readFile(name string) {
	if name == "" {
		return
	}
	file, err := input.ReadFile(name)
	if err != nil {
		s.fail("--config: %w", err)
		return
	}
	seen := map[string]int{}
	for i, text := range strings.Split(string(file.Text), "\n") {
		line := parseConfigLine(text)
		if line.name == "" {
			continue
		}
		line.place = fmt.Sprintf("%s: line %d", name, i+1)
		if f := s.fs.Lookup(line.name); f == nil || !inFile(f) {
			err = s.unknownSetting(line)
		} else if first := seen[f.Name]; first > 0 {
			err = fmt.Errorf("%s is already set in line %d; keep one of the lines", f.Name, first)
		} else {
			seen[f.Name], err = i+1, s.readLine(f, line)
		}
		if err != nil {
			s.fail("%s: %w", line.place, err)
		}
	}
}

// inFile reports whether a flag may appear in the --config file.
func inFile(f *pflag.Flag) bool { return f.Name != "config" && f.Name != "version" }

func (s *sourceReader) readLine(f *pflag.Flag, line configLine) error {
	_, secret := f.Value.(*secretValue)
	switch {
	case f.Changed: // by the command line or the environment
		return nil
	case line.written == "" && isBool(f):
		line.value = "true"
	case line.written == "":
		return fmt.Errorf("%s has no value; write `%[1]s VALUE`, with quotes if the value starts with #", f.Name)
	case slices.Index(strings.Fields(line.written), "=") == 0:
		return fmt.Errorf("write `%s VALUE`, without =", f.Name)
	case !secret && line.value == line.written && strings.IndexAny(line.value, `"'“‘`) == 0:
		return fmt.Errorf(`%s must have no quotes, or matching " or ' around the whole value`, f.Name)
	}
	s.lines[f.Name] = line
	return s.set(f, line.value, f.Name)
}

// unknownSetting returns the error for a --config line whose name is not a setting. If a setting
// has a similar name, the error suggests a corrected line. The unknown name is left out if it is
// the line's only word or does not look like a setting's name, because it could be a password.
func (s *sourceReader) unknownSetting(line configLine) error {
	name, value := line.name, line.written
	if i := strings.IndexAny(name, "=:"); i >= 0 {
		name, value = name[:i], name[i+1:]+value
	}
	problem := "this is not a setting"
	if line.written != "" && settingName.MatchString(line.name) {
		problem = fmt.Sprintf("there is no setting %q", line.name)
	}
	near := s.nearestSetting(name)
	if near == nil {
		return fmt.Errorf("%s; a line must be `name value`, with the name of a flag", problem)
	}
	if value = strings.TrimLeft(value, "= "); value == "" || strings.Contains(near.Name, "password") || strings.Contains(near.Name, "secret") {
		value = "VALUE"
	}
	return fmt.Errorf("%s; did you mean `%s %s`?", problem, near.Name, input.Visible(value))
}

// nearestSetting returns the flag for a misspelled name, an environment variable or
// a name from redis.conf. It returns nil if no flag is close.
func (s *sourceReader) nearestSetting(name string) *pflag.Flag {
	fromRedis := map[string]string{"requirepass": "password", "appendfsync": "sync", "timeout": "idle-timeout"}
	if ours, ok := fromRedis[name]; ok {
		return s.fs.Lookup(ours)
	}
	var names []string
	s.fs.VisitAll(func(f *pflag.Flag) {
		if inFile(f) {
			names = append(names, f.Name)
		}
	})
	return s.fs.Lookup(input.Nearest(strings.TrimPrefix(name, EnvName("")), names...))
}
