package envoyconfig

import (
	"slices"

	"github.com/rlserver/rlserver/internal/request/urlpath"
)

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
