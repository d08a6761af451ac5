package yamldoc

import (
	"encoding/json"
	"fmt"

	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/internal/base/yield"
)

// MaxItems limits the names, values and comments of a text, each of which takes about 200 bytes in a tree. It leaves
// room for a list of a million addresses, and for all of Envoy's descriptors.
const MaxItems = 1_200_000

// CheckSize fails if decoded text has more than MaxItems. The YAML parser cannot stop at a number of nodes, so
// CheckSize counts the punctuation that begins them. That is exact for JSON, and an estimate for YAML.
func CheckSize(text []byte) error {
	isJSON, inString, items := json.Valid(text), false, 0
	var slice yield.Slice
	for i := 0; i < len(text); i++ {
		endsWord := i+1 == len(text) || text[i+1] <= ' ' || text[i+1] > '~' // YAML has line ends beyond ASCII
		afterQuote := i > 0 && (text[i-1] == '"' || text[i-1] == '\'')
		endsName := text[i] == ':' && (endsWord || afterQuote)
		switch c := text[i]; {
		case inString && c == '\\':
			i++
		case isJSON && c == '"':
			inString = !inString
		case inString:
		case c == ',', c == '[', c == '{', c == '-' && endsWord, isJSON && endsName:
			slice.Check()
			items++
		case c == '#' && (i == 0 || text[i-1] != '#'):
			items++
		case c == '?', endsName:
			items += 2
		}
		if items > MaxItems {
			return fmt.Errorf("line %d: a document may have at most %d names, values and comments", input.LineAt(text, i), MaxItems)
		}
	}
	return nil
}
