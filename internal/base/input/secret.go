package input

import "strings"

// Secrecy says how the values of an attribute or a descriptor's key are protected. Each level includes
// the lower ones.
type Secrecy uint8

// The levels of Secrecy.
const (
	Public  Secrecy = iota
	Hidden          // errors and SLOWLOG leave the value out, and a record that has it gets a warning
	Hashed          // Envoy's domains show, and with policies also count, the value's hash
	Refused         // no record may have it
)

type secretName struct {
	name    string
	secrecy Secrecy
}

// secretNames is the only list of such names. A new one must be Hidden: Hashed would restart its counts,
// and Refused would keep stored records from loading.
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

// WithoutSeparators returns name without - and _.
func WithoutSeparators(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(name, "-", ""), "_", "")
}
