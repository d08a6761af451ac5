package input

import (
	"regexp"
	"strconv"
)

// secretLike matches a word that is longer than those of people, or a long one with a digit.
var secretLike = regexp.MustCompile(`[[:alnum:]]{20}|\d[[:alnum:]]{7}|[[:alnum:]]{3}\d[[:alnum:]]{4}|[[:alnum:]]{7}\d|.{65}`)

// QuoteLabel quotes the name of a column or field for a message, unless it may be a misplaced secret.
func QuoteLabel(name string) string {
	if secretLike.MatchString(name) {
		return "(not shown: it may be a secret)"
	}
	return strconv.Quote(name)
}
