package envoyconfig

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yamldoc"
	"github.com/rlserver/rlserver/internal/request/urlpath"
)

// place is a kind of mapping in a document. Its value is its name in messages.
type place string

const (
	inDocument   place = "a document"
	inDescriptor place = "a descriptor"
	inRateLimit  place = "rate_limit"
	inReplaces   place = "an item of replaces"
)

// words returns the names of the place's fields.
func (in place) words() []string {
	switch in {
	case inDocument:
		return []string{"domain", "descriptors", "charge", "shadow", "headers", "on_error", "policies", keysWord}
	case inDescriptor:
		return []string{
			"key", "value", "descriptors", "rate_limit", "shadow_mode", "quota_mode", "share_threshold",
			"detailed_metric", "value_to_metric", "metadata",
		}
	case inRateLimit:
		return []string{"unit", "requests_per_unit", "unlimited", "name", "replaces", "unit_multiplier", "algo", "burst"}
	default:
		return []string{"name"}
	}
}

// placeOf returns the place in which a word is a field, or false for an unknown word.
func placeOf(word string) (place, bool) {
	for _, in := range []place{inDescriptor, inRateLimit, inDocument} {
		if slices.Contains(in.words(), word) {
			return in, true
		}
	}
	return "", false
}

// field is one key of a mapping with its value. The zero value is an absent field.
type field struct {
	word  string
	line  int
	value *yaml.Node
}

// given reports whether the field is present and not null.
func (f field) given() bool { return f.value != nil && !yamldoc.IsNull(f.value) }

// readFields returns the fields of a mapping by name. Like envoyproxy/ratelimit, it refuses an
// unknown word, ignores a word of another place, and takes the last value of a repeated word.
func (r *report) readFields(mapping *yaml.Node, in place) map[string]field {
	if !r.isMapping(mapping, string(in)) {
		return nil
	}
	fields, words := make(map[string]field, len(mapping.Content)/2), in.words()
	for pair := range slices.Chunk(mapping.Content, 2) {
		f := field{word: pair[0].Value, line: pair[0].Line, value: pair[1]}
		if !slices.Contains(words, f.word) {
			r.checkIgnored(f, in)
			if home, known := placeOf(f.word); known {
				r.warnf(f.line, "%s is ignored in %s: it is a field of %s", f.word, in, home)
			}
			continue
		}
		if first, repeated := fields[f.word]; repeated {
			r.warnf(first.line, "%s is ignored, because line %d gives it again", f.word, f.line)
		}
		fields[f.word] = f
	}
	return fields
}

// checkIgnored refuses unknown words in a field that has no effect, and in everything below it.
func (r *report) checkIgnored(f field, in place) {
	if r.err != nil || f.word == "metadata" {
		return
	}
	if f.word == "policies" || f.word == keysWord { // so that only readDocument has to set NamesPolicies and NamesKeys
		r.failf(f.line, "%s must stand beside domain, at the top of a document", f.word)
	}
	if _, known := placeOf(f.word); !known {
		hint := ""
		if near := input.Nearest(f.word, in.words()...); near != "" {
			hint = "; did you mean " + near + "?"
		}
		r.failf(f.line, "%s is not a field of %s; the fields are %s%s", quote(f.word), in, strings.Join(in.words(), ", "), hint)
	}
	switch f.word {
	case "descriptors":
		in = inDescriptor
	case "rate_limit":
		in = inRateLimit
	case "replaces":
		in = inReplaces
	}
	items := []*yaml.Node{f.value}
	if f.value.Kind == yaml.SequenceNode {
		items = f.value.Content
	}
	for _, item := range items {
		if item.Kind != yaml.MappingNode {
			continue
		}
		for pair := range slices.Chunk(item.Content, 2) {
			r.checkIgnored(field{word: pair[0].Value, line: pair[0].Line, value: pair[1]}, in)
		}
	}
}

// isMapping reports whether value is a mapping, and fails if it is not.
func (r *report) isMapping(value *yaml.Node, name string) bool {
	if value.Kind != yaml.MappingNode {
		r.failf(value.Line, "%s must be a mapping of fields, each written as name: value, got %s", name, describe(value))
	}
	return value.Kind == yaml.MappingNode
}

// The following methods return the zero value if a field is not given, or is invalid.

func (r *report) list(f field) []*yaml.Node {
	if !f.given() {
		return nil
	}
	if f.value.Kind != yaml.SequenceNode {
		r.failf(f.line, "%s must be a list, with - before each item, got %s", f.word, describe(f.value))
		return nil
	}
	return f.value.Content
}

// text returns a value as it is written, so that 007 does not become 7.
func (r *report) text(f field) string {
	if !f.given() {
		return ""
	}
	if f.value.Kind != yaml.ScalarNode {
		r.failf(f.line, "%s must be one value, got %s; quote text that begins with { or [", f.word, describe(f.value))
	}
	return f.value.Value
}

func (r *report) boolean(f field) bool {
	if !f.given() {
		return false
	}
	value, err := input.Bool(f.value.Value)
	if err != nil {
		r.failf(f.line, "%s must be true or false, got %s", f.word, describe(f.value))
	}
	return value
}

var octal = regexp.MustCompile(`^\+?0[0-7]+$`)

func (r *report) number(f field, least, most int64) int64 {
	if !f.given() {
		return 0
	}
	n, err := input.Int(f.value.Value)
	if err == nil && n > 7 && f.value.Tag == "!!int" && octal.MatchString(f.value.Value) {
		// envoyproxy/ratelimit reads YAML 1.1, and a file must keep its limits.
		n, err = strconv.ParseInt(f.value.Value, 8, 64)
		r.warnf(f.line, "%s %s means %d, because a leading 0 makes a number octal", f.word, describe(f.value), n)
	}
	if err != nil || n < least || n > most {
		r.failf(f.line, "%s must be a whole number from %d to %d, got %s", f.word, least, most, describe(f.value))
		return 0
	}
	return n
}

// choice returns the index of a given field's value in names, ignoring case.
func (r *report) choice(f field, names ...string) int {
	i := slices.Index(names, strings.ToLower(strings.TrimSpace(f.value.Value)))
	if i < 0 {
		r.failf(f.line, "%s must be %s, got %s", f.word, oneOf(names), describe(f.value))
	}
	return max(i, 0)
}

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

// APIKey is the key of the entry with the visitor's API key, in a domain with policies.
const APIKey = "api_key"

// keysWord is the setting that gives other keys a meaning for the policies.
const keysWord = "descriptor_keys"

// meaningfulKeys are the keys that mean something to the policies by themselves.
var meaningfulKeys = [...]string{APIKey, "method", "path", urlpath.HostAttr, "remote_address", "client", "tier"}

// aliases has, for each of meaningfulKeys, another key that means the same, or "".
type aliases [len(meaningfulKeys)]string

// Meaning returns the key that the policies see for an entry's key.
func (d *Domain) Meaning(key string) string {
	if i := slices.Index(d.aliases[:], key); i >= 0 && key != "" {
		return meaningfulKeys[i]
	}
	return key
}

// NamesAPIKey reports whether descriptor_keys says which key means the API key.
func (d *Domain) NamesAPIKey() bool { return d.aliases[0] != "" }

// HidesAPIKey reports whether key means the API key, although IsSecret does not know it.
func (d *Domain) HidesAPIKey(key string) bool {
	return d.NamesAPIKey() && key == d.aliases[0] && !IsSecret(key)
}

// readAliases reads descriptor_keys.
func (p *parser) readAliases(f field) (all aliases) {
	if !p.isMapping(f.value, keysWord) {
		return all
	}
	for pair := range slices.Chunk(f.value.Content, 2) {
		meaning := field{word: pair[0].Value, line: pair[0].Line, value: pair[1]}
		i, key := slices.Index(meaningfulKeys[:], meaning.word), p.text(meaning)
		switch {
		case i < 0:
			p.failf(meaning.line, "a field of %s must be %s, got %s", keysWord, oneOf(meaningfulKeys[:]), quote(meaning.word))
		case all[i] != "":
			p.failf(meaning.line, "%s gives %s twice", keysWord, meaning.word)
		case key == "":
			p.failf(meaning.line, "%s in %s is empty; want the key of an entry", meaning.word, keysWord)
		case slices.Contains(all[:], key), key != meaning.word && slices.Contains(meaningfulKeys[:], key):
			p.failf(meaning.line, "%s in %s cannot be %s, because that key has another meaning", meaning.word, keysWord, quote(key))
		case meaning.word != APIKey && IsSecret(key):
			p.failf(meaning.line, "%s in %s cannot be %s, because its secret values would be shown", meaning.word, keysWord, quote(key))
		default:
			all[i] = key
		}
	}
	return all
}
