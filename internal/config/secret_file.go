package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

const (
	// alsoAccept begins a later line of a secret file whose value is accepted too.
	alsoAccept = "also-accept"
	// maxValues bounds the values of one file, because a node reports each to the others.
	maxValues = 8

	byteOrderMark = "\ufeff"
)

// secretFile is the content of a password file, or of a file with a secret of the bus.
type secretFile struct {
	values   []string // the one in use, and then those that are accepted too
	written  string   // the first line as it is on disk, with its byte order mark for example
	warnings []string
}

// ReadSecret returns the first line of a password file.
func ReadSecret(name string) (string, error) {
	values, err := ReadSecrets(name)
	if err != nil {
		return "", err
	}
	return values[0], nil
}

// ReadSecrets returns the first line of a password file, and then the values of its lines `also-accept VALUE`.
func ReadSecrets(name string) ([]string, error) {
	file, err := readPasswordFile(name)
	return file.values, err
}

func readPasswordFile(name string) (secretFile, error) {
	file, err := input.ReadFile(name)
	if err != nil {
		return secretFile{}, err
	}
	parsed, err := parseSecrets(string(file.Text), name, CheckSecret)
	parsed.written = firstLine(file.Raw)
	return parsed, err
}

// parseSecrets reads lines that end with \n. Each value must pass check. name stands for the file in messages.
func parseSecrets(text, name string, check func(value, where string) error) (secretFile, error) {
	var file secretFile
	for i, line := range strings.Split(text, "\n") {
		if i > 0 && !strings.HasPrefix(simplified(line), alsoAccept) {
			continue
		}
		where := fmt.Sprintf("%s: line %d", name, i+1)
		value, exact := line, true
		if i > 0 {
			value, exact = strings.CutPrefix(line, alsoAccept+" ")
		}
		switch {
		case !exact:
			return secretFile{}, fmt.Errorf("%s: want exactly `also-accept VALUE`, in a file that is saved as UTF-8", where)
		case strings.Contains(simplified(value), alsoAccept+" "): // as after appending to a file without a final line end
			return secretFile{}, fmt.Errorf("%s: `also-accept VALUE` needs a line of its own, below the line with the value in use", where)
		case slices.Contains(file.values, value):
			file.warnings = append(file.warnings, where+": the line has no effect, because an earlier line has the same value")
			continue
		case len(file.values) == maxValues:
			return secretFile{}, fmt.Errorf("%s: a file may have at most %d values; remove the old ones", where, maxValues)
		}
		if err := check(value, where); err != nil {
			return secretFile{}, err
		}
		file.values = append(file.values, value)
		file.warnings = append(file.warnings, secretWarnings(value, where)...)
	}
	return file, nil
}

// simplified undoes what may hide the word also-accept: its case, indentation, an underscore, and UTF-16.
func simplified(line string) string {
	line = strings.ReplaceAll(strings.ReplaceAll(line, "\x00", ""), "_", "-")
	return strings.ToLower(strings.TrimLeft(line, " \t"+byteOrderMark))
}

// accepted returns the values, and further forms of the later ones. An editor leaves a byte order mark at the start of
// the file when the values swap places, so whoever takes the first line as it is gets the mark with either value.
func (f secretFile) accepted() []string {
	all := slices.Clone(f.values)
	if strings.HasPrefix(f.written, byteOrderMark) {
		for _, value := range f.values[1:] {
			all = append(all, byteOrderMark+value)
		}
	}
	return all
}

func overlap(some, others []string) bool {
	return slices.ContainsFunc(some, func(s string) bool { return slices.Contains(others, s) })
}
