package input

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Secrecy says how the values of an attribute or a descriptor's key are protected. Each level includes
// the lower ones.
type Secrecy uint8

// The levels of Secrecy.
const (
	Public  Secrecy = iota
	Hidden          // errors and SLOWLOG leave the value out, and a record that has it gets a warning
	Hashed          // an Envoy domain with policies counts the whole SHA-256 of the value
	Refused         // no record may have it
)

type secretName struct {
	name    string
	secrecy Secrecy
}

// secretNames must stay as it is, because the history, stored keys and stored records depend on it. A new name
// belongs in secretEndings.
var secretNames = [...]secretName{
	{"api_key", Refused},
	{"api-key", Refused},
	{"apikey", Refused},
	{"x-api-key", Hashed},
	{"authorization", Hashed},
	{"token", Hidden},
	{"cookie", Hidden},
	{"password", Hidden},
	{"secret", Hidden},
}

// SecrecyOf returns the level of a name that is spelled as in the list, in any case.
func SecrecyOf(name string) Secrecy {
	for i := range secretNames {
		if known := &secretNames[i]; len(name) == len(known.name) && strings.EqualFold(name, known.name) {
			return known.secrecy
		}
	}
	return Public
}

// IsSecret reports whether the values of name must be Hidden: it ends in a name of the list, without regard
// to case and separators. So X_API_KEY and client-secret count too.
func IsSecret(name string) bool {
	name = WithoutSeparators(strings.ToLower(name))
	for i := range secretNames {
		if strings.HasSuffix(name, WithoutSeparators(secretNames[i].name)) {
			return true
		}
	}
	return false
}

// secretEndings has, without separators, the endings of secretNames and those that only MayBeSecret knows.
var secretEndings = [...]string{
	"key", "authorization", "token", "cookie", "password", "secret",
	"auth", "passwd", "jwt", "session", "sessionid", "credential", "credentials", "signature",
}

// MayBeSecret is IsSecret with more endings, such as those of X-Auth-Key and session_id. Nothing that nodes
// compare depends on it, so its list can grow. It does not allocate.
func MayBeSecret[T string | []byte](name T) bool {
	var buf [16]byte // longer than any ending
	start := len(buf)
	for i := len(name) - 1; i >= 0 && start > 0; i-- {
		if c := name[i]; c != '-' && c != '_' {
			start--
			buf[start] = c | 0x20 // lower case
		}
	}
	end := string(buf[start:])
	for _, ending := range &secretEndings {
		if ending[len(ending)-1] == buf[len(buf)-1] && strings.HasSuffix(end, ending) {
			return end != "generickey" // Envoy's name for a constant
		}
	}
	return false
}

// WithoutSeparators returns name without - and _.
func WithoutSeparators(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(name, "-", ""), "_", "")
}

// QuoteLabel quotes the name of a column or field for a message, unless it may be a misplaced secret:
// a long text, or one with a very long word or a long word with a digit.
func QuoteLabel(name string) string {
	words := strings.FieldsFunc(name, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) })
	random := func(word string) bool {
		return len(word) >= 20 || len(word) >= 10 && strings.ContainsAny(word, "0123456789")
	}
	if len(name) > 64 || slices.ContainsFunc(words, random) {
		return "(not shown: it may be a secret)"
	}
	return strconv.Quote(name)
}
