package accesslog

import (
	"encoding/json/jsontext"
	"strconv"
	"strings"
)

// shape returns the bounds of the length of a value at the start of text. If there is none, least is above most.
type shape func(text string) (least, most int)

const (
	digits       = "0123456789"
	alphanumeric = digits + "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// madeOf is the shape of at least so many of these bytes.
func madeOf(least int, allowed string) shape {
	var set [256]bool
	for _, c := range []byte(allowed) {
		set[c] = true
	}
	return func(text string) (_, most int) {
		for most < len(text) && set[text[most]] {
			most++
		}
		return least, most
	}
}

// without is the shape of any text that lacks these bytes.
func without(stops string) shape {
	return func(text string) (least, most int) {
		if n := strings.IndexAny(text, stops); n >= 0 {
			return 0, n
		}
		return 0, len(text)
	}
}

func numberShape() shape { return madeOf(1, digits+".+-") }

// addressShape also fits nginx's "unix:".
func addressShape() shape {
	word := madeOf(1, digits+"abcdefABCDEF.:[]unix")
	return func(text string) (least, most int) {
		if least, most = word(text); !strings.ContainsAny(text[:most], ".:") {
			return 1, 0
		}
		return least, most
	}
}

// timeShape needs a colon, which a user name cannot have.
func timeShape() shape {
	word := madeOf(1, alphanumeric+"/:.+-")
	return func(text string) (least, most int) {
		const zone = len(" +0000")
		_, n := word(text)
		switch rest := text[n:]; {
		case !strings.Contains(text[:n], ":"):
			return 1, 0
		case len(rest) >= zone && (rest[:2] == " +" || rest[:2] == " -") && strings.Trim(rest[2:zone], digits) == "":
			return n + zone, n + zone
		}
		return 1, n
	}
}

// beforeTime is the shape of all before [time] "request". The visitor chooses the user name in it, but its
// quotes are escaped.
func beforeTime(text string) (least, most int) {
	n := strings.LastIndexByte(text[:max(strings.Index(text, `] "`), 0)], '[')
	return max(n, 1), max(n, 0)
}

// closingQuote returns the index of the first quote that is not escaped, or else the length of text.
func closingQuote(text string) int {
	for n := 0; ; n++ {
		skip := strings.IndexByte(text[n:], '"')
		if skip < 0 {
			return len(text)
		}
		n += skip
		if backslashes := n - len(strings.TrimRight(text[:n], `\`)); backslashes%2 == 0 {
			return n
		}
	}
}

func decodeBackslashes(text string) string { return decode(text, `\`, nextByte) }

func decodeHAProxy(text string) string {
	return decode(text, "#", func(rest string) (byte, int) { return nextHex(rest, "#") })
}

// decode replaces the escapes, which begin with mark.
func decode(text, mark string, next func(string) (c byte, size int)) string {
	if !strings.Contains(text, mark) {
		return text
	}
	decoded := make([]byte, 0, len(text))
	for text != "" {
		c, size := next(text)
		decoded = append(decoded, c)
		text = text[size:]
	}
	return string(decoded)
}

// nextByte decodes the start of text, which may be nginx's \xHH, or Apache's \" or \\.
func nextByte(text string) (c byte, size int) {
	if len(text) >= 2 && text[0] == '\\' && (text[1] == '"' || text[1] == '\\') {
		return text[1], 2
	}
	return nextHex(text, `\x`)
}

func nextHex(text, mark string) (c byte, size int) {
	if hex, found := strings.CutPrefix(text, mark); found && len(hex) >= 2 {
		if n, err := strconv.ParseUint(hex[:2], 16, 8); err == nil {
			return byte(n), len(mark) + 2
		}
	}
	return text[0], 1
}

func decodeJSON(text string) string {
	decoded, _ := jsontext.AppendUnquote(nil, []byte(`"`+text+`"`)) // it replaces invalid UTF-8
	return string(decoded)
}
