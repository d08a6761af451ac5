package history

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
)

// A secret is the value of an attribute or a descriptor with a name such as api_key. The history has a mask in
// its place: 64 bits of its hash, which are never shown, and by which an undo finds it in the current value.

// maskEdge surrounds a mask. No policy, record or domain can contain it.
const maskEdge = "\x00"

func mask(secret string) string {
	hash := sha256.Sum256([]byte(secret))
	return fmt.Sprintf("%s%x%[1]s", maskEdge, hash[:8])
}

// replaceMasks returns text with the result of by in place of each mask.
func replaceMasks(text string, by func(mask string) string) string {
	if !hasMask(text) {
		return text
	}
	parts := strings.Split(text, maskEdge)
	for i := 1; i < len(parts); i += 2 {
		parts[i] = by(maskEdge + parts[i] + maskEdge)
	}
	return strings.Join(parts, "")
}

func hasMask(text string) bool { return strings.Contains(text, maskEdge) }

func (f Field) hasMask() bool { return slices.ContainsFunc(f.Texts, hasMask) }

// Masks reports whether the history has a mask in place of this value of an attribute. A pattern is no secret.
func Masks(kind Kind, attr, value string) bool {
	return input.IsSecret(attr) && (kind != Policy || !strings.Contains(value, "*"))
}

// withheld returns what s has for key, with masks in place of its secrets.
func (s State) withheld(key Key) Value { return s.replaceSecrets(key, mask) }

func (s State) replaceSecrets(key Key, by func(secret string) string) Value {
	v := s.value(key)
	for _, f := range v {
		if key.Kind == Domain {
			f.Texts[0] = replaceInText(f.Texts[0], s.Domains.Get(key.Name).Secrets(), by)
		}
		name, isAttr := strings.CutPrefix(f.Word, attrPrefix)
		if !isAttr || !input.IsSecret(name) { // saves the time of asking for each value of a list
			continue
		}
		for i, text := range f.Texts {
			if Masks(key.Kind, name, text) {
				f.Texts[i] = by(text)
			}
		}
	}
	return v
}

// replaceInText replaces the secrets in a YAML text, or all of the text if escapes or line breaks hide one.
func replaceInText(text string, secrets []string, by func(string) string) string {
	// The longest comes first, because one secret may begin with another.
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	missing := map[string]bool{}
	var pairs []string
	for _, secret := range secrets {
		replacement := by(secret)
		missing[replacement] = true
		pairs = append(pairs, secret, replacement)
	}
	replaced := strings.NewReplacer(pairs...).Replace(text)
	for part := range strings.SplitSeq(replaced, maskEdge) {
		delete(missing, maskEdge+part+maskEdge)
	}
	if len(missing) > 0 {
		return by(text)
	}
	return replaced
}

// revealed returns a copy of v with the secrets that s still has for key. The masks of other secrets stay.
func (s State) revealed(key Key, v Value) Value {
	if !slices.ContainsFunc(v, Field.hasMask) {
		return v
	}
	secrets := map[string]string{}
	s.replaceSecrets(key, func(secret string) string {
		secrets[mask(secret)] = secret
		return mask(secret)
	})
	var result Value
	for _, f := range v {
		result = result.with(f.Word)
		for _, text := range f.Texts {
			result = result.with(f.Word, replaceMasks(text, func(m string) string { return cmp.Or(secrets[m], m) }))
		}
	}
	return result
}
