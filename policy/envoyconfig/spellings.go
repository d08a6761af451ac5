package envoyconfig

import (
	"regexp"
	"strings"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/limit"
)

// plainValue matches what follows the name of a field, and captures a value that is one word, in quotes or not.
const plainValue = `(?:["']\s*:\s*|\s*:\s+)["']?([\w-]+)`

var (
	algoField    = regexp.MustCompile("algo" + plainValue)
	onErrorField = regexp.MustCompile("on_error" + plainValue)
)

// respell replaces the other spellings of algo and on_error by the usual ones. Raft stores a domain's text, which
// every node must compile, so the parser itself refuses them. All lines keep their numbers.
func respell(text string) string {
	text = replaceValues(text, algoField, func(word string) string {
		algorithm, err := limit.ParseAlgorithm([]byte(word))
		if err != nil || strings.EqualFold(word, algorithm.String()) {
			return word
		}
		return algorithm.String()
	})
	return replaceValues(text, onErrorField, func(word string) string {
		if input.UsualFallback(word) == word {
			return word
		}
		return strings.ToLower(word)
	})
}

func replaceValues(text string, field *regexp.Regexp, replace func(string) string) string {
	return field.ReplaceAllStringFunc(text, func(match string) string {
		value := field.FindStringSubmatch(match)[1]
		return strings.TrimSuffix(match, value) + replace(value)
	})
}
