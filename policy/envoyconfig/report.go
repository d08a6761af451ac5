package envoyconfig

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/yamldoc"
)

const maxWarnings = 1000

// report collects the first error and the warnings of one call of Parse.
type report struct {
	err error
	// warnings has the line of each message. It is a map, because every use of an alias repeats the
	// warnings of its value.
	warnings map[string]int
}

func (r *report) failf(line int, format string, args ...any) {
	if r.err == nil {
		r.err = fmt.Errorf("line %d: %s", line, fmt.Sprintf(format, args...))
	}
}

func (r *report) warnf(line int, format string, args ...any) {
	if r.warnings == nil {
		r.warnings = map[string]int{}
	}
	if len(r.warnings) < maxWarnings {
		r.warnings[fmt.Sprintf("line %d: %s", line, fmt.Sprintf(format, args...))] = line
	}
}

// sortedWarnings returns the warnings in the order of their lines.
func (r *report) sortedWarnings() []string {
	return slices.SortedFunc(maps.Keys(r.warnings), func(a, b string) int {
		return cmp.Or(cmp.Compare(r.warnings[a], r.warnings[b]), cmp.Compare(a, b))
	})
}

// describe formats a YAML value for a message.
func describe(value *yaml.Node) string {
	switch {
	case value.Kind == yaml.MappingNode:
		return "a mapping"
	case value.Kind == yaml.SequenceNode:
		return "a list"
	case yamldoc.IsNull(value):
		return "nothing"
	}
	return quote(value.Value)
}

// quote cuts text to 64 characters and quotes it. It escapes everything but ASCII, so that
// characters that look alike differ in the message.
func quote(text string) string {
	short := fmt.Sprintf("%.64s", text)
	if len(short) < len(text) {
		return strconv.QuoteToASCII(short) + "..."
	}
	return strconv.QuoteToASCII(text)
}

// oneOf joins two or more names as in "a, b or c".
func oneOf(names []string) string {
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}
