package httpapi

import (
	"bytes"
	"encoding/json/jsontext"
	"math/big"
	"slices"
	"strconv"

	"github.com/rlserver/rlserver/decide"
	"github.com/rlserver/rlserver/internal/base/input"
	"github.com/rlserver/rlserver/proxy/httpresult"
)

// Many languages do not keep numbers and strings apart. So each value becomes a text first, and its
// field reads that text: 60 and "60" are the same.

// isNothing reports whether value is null or [], which is how PHP writes an empty map.
func isNothing(value jsontext.Value) bool {
	return value.Kind() == 'n' || value.Kind() == '[' && len(bytes.TrimSpace(value[1:len(value)-1])) == 0
}

// textOf returns the text of a string, a number or a boolean, in c's memory.
func (c *call) textOf(value jsontext.Value) (text []byte, ok bool) {
	from := len(c.texts)
	switch value.Kind() {
	case '"':
		c.texts, _ = jsontext.AppendUnquote(c.texts, value) // the decoder has validated value
	case '0':
		c.texts = appendNumber(c.texts, value)
	case 't', 'f':
		c.texts = append(c.texts, value...)
	default:
		return nil, false
	}
	return slices.Clip(c.texts[from:]), true
}

// appendNumber appends a JSON number. A whole number gets only its digits, because some languages
// write 4000.0 or 1e+06. Any other number keeps its spelling, and so does a huge one.
func appendNumber(b, number []byte) []byte {
	const maxLength, maxExponent = 100, 100
	if !bytes.ContainsAny(number, ".eE") || len(number) > maxLength {
		return append(b, number...)
	}
	_, exponent, _ := bytes.Cut(bytes.ToLower(number), []byte("e"))
	if e, _ := strconv.Atoi(string(exponent)); e >= -maxExponent && e <= maxExponent {
		if n, ok := new(big.Rat).SetString(string(number)); ok && n.IsInt() {
			return n.Num().Append(b, 10)
		}
	}
	return append(b, number...)
}

// set stores the text of a field other than attrs in req. value is how the caller wrote it.
func set(req *decide.Request, field *decide.Field, text []byte, value jsontext.Value) (err error) {
	switch kind := value.Kind(); {
	case field.Number != nil:
		*field.Number(req), err = number(field, text, value)
	case field.Flag != nil:
		*field.Flag(req), err = boolean(field, text, value)
	case kind != '"' && kind != '0' && field.Name == apiKeyField:
		return invalidf("%s must be a string", field.Name)
	case kind != '"' && kind != '0':
		// A false is usually a failed lookup, and as a key it would put all such callers in one bucket.
		return invalidf("%s must be a string, got %s", field.Name, show(value))
	case field.Text != nil:
		*field.Text(&req.About) = text // the engine checks it
	default:
		return parse(req, field, text)
	}
	return err
}

// parse stores the text of a field that has a syntax of its own.
func parse(req *decide.Request, field *decide.Field, text []byte) error {
	switch err := field.Parse(req, text); {
	case err == nil:
		return nil
	case field.Name == "window":
		return invalidf("window must be 1ms to 366d in whole milliseconds, such as 500ms, 1s, 1h30m or 1d, got %s", decide.Quote(text))
	default:
		return httpresult.WithFieldNames(err)
	}
}

// number returns a whole number within the field's bounds.
func number(field *decide.Field, text []byte, value jsontext.Value) (int64, error) {
	n, err := strconv.ParseInt(string(text), 10, 64) // unlike input.Int, it does not allocate
	if err != nil {
		n, err = input.Int(string(text))
	}
	if err != nil || n < field.Min || n > field.Max {
		return 0, invalidf("%s must be an integer between %d and %d, got %s", field.Name, field.Min, field.Max, show(value))
	}
	return n, nil
}

func boolean(field *decide.Field, text []byte, value jsontext.Value) (bool, error) {
	if kind := value.Kind(); kind == 't' || kind == 'f' {
		return kind == 't', nil
	}
	is, err := input.Bool(string(text))
	if err != nil {
		return false, invalidf("%s must be true or false, got %s", field.Name, show(value))
	}
	return is, nil
}
