package input

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// noValue has what programs and people write for a missing value, in lower case and without signs and spaces.
var noValue = [...]string{
	"undefined", "null", "none", "nil", "nan", "na", "nat", "true", "false", "objectobject", "objectpromise",
	"systembyte", "unknown", "missing", "empty", "blank", "unset", "notset", "notavailable", "nokey", "tbd", "todo",
	"changeme", "yourapikey", "yourapikeyhere", "pending", "revoked", "deleted", "expired", "hidden", "masked",
	"filtered",
}

// masks are what hides a part of a key. No key in hex or base64 has one by chance.
var masks = [...]string{"...", "…", "⋯", "***", "∗", "＊", "•", "●", "∙", "·", "█", "####", "redacted"}

// crossedOut matches sk-xxx and XXXX-XXXX-1234.
var crossedOut = regexp.MustCompile(`^([a-z]+[_-])*(?i:x{3,})$|(xxxx[ _-]?){2}|(XXXX[ _-]?){2}`)

// CheckAPIKey refuses what stands in place of an API key: a masked key, a missing value or a variable. Anybody
// could send that text. The error does not show it.
func CheckAPIKey(key string) error {
	lower := strings.ToLower(key)
	words := strings.FieldsFunc(lower, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) })
	hasMask := slices.ContainsFunc(masks[:], func(mask string) bool { return strings.Contains(lower, mask) })
	isCrossedOut := strings.Contains(lower, "xxx") && crossedOut.MatchString(key)
	switch {
	case hasMask, isCrossedOut:
		return errors.New("is masked, like sk-...k1ab or sk_****abcd; want the whole key, or its SHA-256")
	case len(words) == 0, key == "0", slices.Contains(noValue[:], strings.Join(words, "")),
		slices.Contains([]string{"undefined", "null", "none"}, words[len(words)-1]): // as in sk_undefined
		return errors.New("stands for a missing value, like undefined, None or N/A; want the key itself, or no key")
	case strings.ContainsAny(key, "$%{<") && variable.MatchString(key):
		return errors.New("is a variable that was not replaced; want the key itself")
	}
	return nil
}
