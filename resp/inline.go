package resp

import (
	"encoding/hex"
	"strings"
)

// splitInline splits an inline command at white space, like Redis' sdssplitargs. Double quotes
// support the escapes \n \r \t \b \a and \xHH, and a backslash makes any other character literal.
// Single quotes support only \'. White space must follow a closing quote. Unquoted words are
// subslices of line, and quoted words are copies.
func splitInline(line []byte, words [][]byte, lim *Limits, authenticated bool) ([][]byte, error) {
	for i := 0; ; {
		for i < len(line) && isSpace(line[i]) {
			i++
		}
		if i == len(line) {
			return words, nil
		}
		word, next, ok := inlineWord(line, i)
		if !ok {
			return nil, errQuotes
		}
		if len(word) > lim.MaxBulk || len(words) == lim.MaxArgs {
			return nil, errInlineTooBig
		}
		if len(words) == maxArgsUnauth && !authenticated {
			return nil, errInlineUnauth
		}
		words = append(words, word)
		i = next
	}
}

// inlineWord returns the word that starts at line[i] and the offset after it. A closing quote ends
// the word. ok is false if the quotes are unbalanced.
func inlineWord(line []byte, i int) (word []byte, next int, ok bool) {
	for j := i; j < len(line); j++ {
		switch line[j] {
		case ' ', '\t', '\r', '\n':
			return line[i:j], j, true
		case '"', '\'':
			return quotedWord(line, j, append([]byte{}, line[i:j]...))
		}
	}
	return line[i:], len(line), true
}

// quotedWord is inlineWord for the rest of a word from the opening quote at line[i].
func quotedWord(line []byte, i int, word []byte) ([]byte, int, bool) {
	quote := line[i]
	for i++; i < len(line); {
		escapes := line[i] == '\\' && i+1 < len(line) && (quote == '"' || line[i+1] == quote)
		switch {
		case escapes && i+3 < len(line) && line[i+1] == 'x' && isHex(line[i+2]) && isHex(line[i+3]):
			word, _ = hex.AppendDecode(word, line[i+2:i+4]) // both digits are valid
			i += 4
		case escapes:
			word = append(word, unescape(line[i+1]))
			i += 2
		case line[i] == quote:
			return word, i + 1, i+1 == len(line) || isSpace(line[i+1])
		default:
			word = append(word, line[i])
			i++
		}
	}
	return nil, i, false
}

func unescape(c byte) byte {
	if i := strings.IndexByte("nrtba", c); i >= 0 {
		return "\n\r\t\b\a"[i]
	}
	return c
}

func isSpace(c byte) bool { return c == ' ' || c >= '\t' && c <= '\r' }

func isHex(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F'
}
